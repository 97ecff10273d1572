# Each alert fires, and does not: `promtool test rules test/external/prometheus/rules.test.yaml`. test/external/prometheus/promtool.test.ts breaks each
# alert both ways (it never fires, it always does) and sees these tests fail.
rule_files: [../../../k8s/monitoring/rules.yaml]
evaluation_interval: 1m
tests:
  - name: 'LedgerMQNoLeader fires'
    interval: 15s
    input_series:
      - { series: 'ledgermq_raft_has_leader{cluster="c",node_id="a",replica_id="1"}', values: '0+0x8' }
      - { series: 'ledgermq_raft_has_leader{cluster="c",node_id="a",replica_id="2"}', values: '0+0x8' }
    alert_rule_test:
      - alertname: LedgerMQNoLeader
        eval_time: 2m
        exp_alerts:
          - exp_labels: { cluster: c, node_id: a, severity: critical }
            exp_annotations:
              summary: 'Broker group a has no leader'
              runbook_url: docs/operations/alerts.md#ledgermqnoleader
  - name: 'LedgerMQNoLeader fires (ledgermq_raft_has_leader is not stored)'
    interval: 15s
    input_series:
      - { series: 'ledgermq_raft_is_leader{cluster="c",node_id="a",replica_id="1"}', values: '0+0x8' }
      - { series: 'ledgermq_raft_is_leader{cluster="c",node_id="a",replica_id="2"}', values: '0+0x8' }
    alert_rule_test:
      - alertname: LedgerMQNoLeader
        eval_time: 2m
        exp_alerts:
          - exp_labels: { cluster: c, node_id: a, severity: critical }
            exp_annotations:
              summary: 'Broker group a has no leader'
              runbook_url: docs/operations/alerts.md#ledgermqnoleader
  - name: 'LedgerMQNoLeader fires for a promoted group whose third replica still follows'
    interval: 15s
    input_series:
      - { series: 'ledgermq_raft_has_leader{cluster="c",node_id="a",replica_id="1"}', values: '0+0x8' }
      - { series: 'ledgermq_server_state{cluster="c",node_id="a",replica_id="1",state="following"}', values: '0+0x8' }
      - { series: 'ledgermq_raft_has_leader{cluster="c",node_id="a",replica_id="3"}', values: '0+0x8' }
      - { series: 'ledgermq_server_state{cluster="c",node_id="a",replica_id="3",state="following"}', values: '1+0x8' }
    alert_rule_test:
      - alertname: LedgerMQNoLeader
        eval_time: 2m
        exp_alerts:
          - exp_labels: { cluster: c, node_id: a, severity: critical }
            exp_annotations:
              summary: 'Broker group a has no leader'
              runbook_url: docs/operations/alerts.md#ledgermqnoleader
  - name: 'LedgerMQNoLeader does not (a standby)'
    interval: 15s
    input_series:
      - { series: 'ledgermq_raft_has_leader{cluster="c",node_id="a",replica_id="1"}', values: '0+0x8' }
      - { series: 'ledgermq_server_state{cluster="c",node_id="a",replica_id="1",state="following"}', values: '1+0x8' }
    alert_rule_test:
      - alertname: LedgerMQNoLeader
        eval_time: 2m
        exp_alerts: []
  - name: 'LedgerMQNoLeader does not (a failover)'
    interval: 15s
    input_series:
      - { series: 'ledgermq_raft_has_leader{cluster="c",node_id="a",replica_id="1"}', values: '1 1 0 0 0 0 0 0 0' }
      - { series: 'ledgermq_raft_has_leader{cluster="c",node_id="a",replica_id="2"}', values: '0 0 0 1 1 1 1 1 1' }
    alert_rule_test:
      - alertname: LedgerMQNoLeader
        eval_time: 2m
        exp_alerts: []
  - name: 'LedgerMQMajorityDown fires (one of three is left)'
    interval: 15s
    input_series:
      - { series: 'ledgermq_server_state{cluster="c",node_id="a",replica_id="1",state="running"}', values: '1+0x40' }
      - { series: 'ledgermq_server_state{cluster="c",node_id="a",replica_id="2",state="running"}', values: '1+0x8 stale' }
      - { series: 'ledgermq_server_state{cluster="c",node_id="a",replica_id="3",state="running"}', values: '1+0x8 stale' }
      - { series: 'ledgermq_raft_members{cluster="c",node_id="a",replica_id="1",role="voter"}', values: '3+0x40' }
    alert_rule_test:
      - alertname: LedgerMQMajorityDown
        eval_time: 6m
        exp_alerts:
          - exp_labels: { cluster: c, node_id: a, severity: critical }
            exp_annotations:
              summary: 'Broker group a: fewer than a majority of its replicas are running'
              runbook_url: docs/operations/alerts.md#ledgermqmajoritydown
  - name: 'LedgerMQMajorityDown fires beside a healthy cluster of the same name, and not for series that earlier rules recorded'
    interval: 1m
    input_series:
      - { series: 'group:voters:max{cluster="c",node_id="a"}', values: '3 stale' }
      - { series: 'ledgermq_server_state{namespace="prod",cluster="c",node_id="a",replica_id="1",state="running"}', values: '1+0x6' }
      - { series: 'ledgermq_raft_members{namespace="prod",cluster="c",node_id="a",replica_id="1",role="voter"}', values: '3+0x6' }
      - { series: 'ledgermq_server_state{namespace="staging",cluster="c",node_id="a",replica_id="1",state="running"}', values: '1+0x6' }
      - { series: 'ledgermq_raft_members{namespace="staging",cluster="c",node_id="a",replica_id="1",role="voter"}', values: '1+0x6' }
    alert_rule_test:
      - alertname: LedgerMQMajorityDown
        eval_time: 6m
        exp_alerts:
          - exp_labels: { namespace: prod, cluster: c, node_id: a, severity: critical }
            exp_annotations:
              summary: 'Broker group a: fewer than a majority of its replicas are running'
              runbook_url: docs/operations/alerts.md#ledgermqmajoritydown
  - name: 'LedgerMQMajorityDown still fires when nobody has said anything for three hours; not for a group that was removed'
    interval: 1m
    input_series:
      - { series: 'ledgermq_raft_members{cluster="c",node_id="a",replica_id="1",role="voter"}', values: '3+0x10' }
      - { series: 'ledgermq_raft_members{cluster="c",node_id="gone",replica_id="1",role="voter"}', values: '3+0x10' }
      - { series: 'ledgermq_group_mark{cluster="c",node_id="gone",replica_id="1"}', values: '2+0x10' }
    alert_rule_test:
      - alertname: LedgerMQMajorityDown
        eval_time: 3h
        exp_alerts:
          - exp_labels: { cluster: c, node_id: a, severity: critical }
            exp_annotations:
              summary: 'Broker group a: fewer than a majority of its replicas are running'
              runbook_url: docs/operations/alerts.md#ledgermqmajoritydown
  - name: 'LedgerMQMajorityDown does not (a site has become the standby, and is down later)'
    interval: 1m
    input_series:
      - { series: 'ledgermq_raft_members{cluster="c",node_id="a",replica_id="1",role="voter"}', values: '3+0x2 stale' }
      - { series: 'ledgermq_server_state{cluster="c",node_id="a",replica_id="1",state="running"}', values: '1+0x2 0+0x5 stale' }
      - { series: 'ledgermq_standby_state{cluster="c",node_id="a",replica_id="1",state="following"}', values: '_x3 1+0x5 stale' }
    alert_rule_test:
      - alertname: LedgerMQMajorityDown
        eval_time: 20m
        exp_alerts: []
  - name: 'LedgerMQMajorityDown fires for a former standby that is down, and for a group that has lost its disks'
    interval: 1m
    input_series:
      - { series: 'ledgermq_raft_members{cluster="c",node_id="a",replica_id="1",role="voter"}', values: '_x3 3+0x2 stale' }
      - { series: 'ledgermq_server_state{cluster="c",node_id="a",replica_id="1",state="running"}', values: '0+0x2 1+0x2 stale' }
      - { series: 'ledgermq_standby_state{cluster="c",node_id="a",replica_id="1",state="following"}', values: '1+0x2 stale' }
      - { series: 'ledgermq_raft_members{cluster="c",node_id="b",replica_id="1",role="voter"}', values: '3+0x2 stale' }
      - { series: 'ledgermq_server_state{cluster="c",node_id="b",replica_id="1",state="running"}', values: '1+0x2 0+0x20' }
      - { series: 'ledgermq_standby_state{cluster="c",node_id="b",replica_id="1",state="waiting"}', values: '_x3 1+0x20' }
      - { series: 'ledgermq_standby_state{cluster="c",node_id="b",replica_id="1",state="following"}', values: '_x3 0+0x20' }
    alert_rule_test:
      - alertname: LedgerMQMajorityDown
        eval_time: 20m
        exp_alerts:
          - exp_labels: { cluster: c, node_id: a, severity: critical }
            exp_annotations:
              summary: 'Broker group a: fewer than a majority of its replicas are running'
              runbook_url: docs/operations/alerts.md#ledgermqmajoritydown
          - exp_labels: { cluster: c, node_id: b, severity: critical }
            exp_annotations:
              summary: 'Broker group b: fewer than a majority of its replicas are running'
              runbook_url: docs/operations/alerts.md#ledgermqmajoritydown
  - name: 'LedgerMQMajorityDown does not (two of three are left)'
    interval: 15s
    input_series:
      - { series: 'ledgermq_server_state{cluster="c",node_id="a",replica_id="1",state="running"}', values: '1+0x40' }
      - { series: 'ledgermq_server_state{cluster="c",node_id="a",replica_id="2",state="running"}', values: '1+0x40' }
      - { series: 'ledgermq_server_state{cluster="c",node_id="a",replica_id="3",state="running"}', values: '1+0x8 stale' }
      - { series: 'ledgermq_raft_members{cluster="c",node_id="a",replica_id="1",role="voter"}', values: '3+0x40' }
    alert_rule_test:
      - alertname: LedgerMQMajorityDown
        eval_time: 6m
        exp_alerts: []
  - name: 'LedgerMQNeedsRecover fires'
    interval: 15s
    input_series:
      - { series: 'ledgermq_raft_lost_voters{cluster="c",node_id="a",replica_id="1"}', values: '2+0x20' }
      - { series: 'ledgermq_raft_members{cluster="c",node_id="a",replica_id="1",role="voter"}', values: '3+0x20' }
      - { series: 'ledgermq_raft_is_leader{cluster="c",node_id="a",replica_id="1"}', values: '0+0x20' }
    alert_rule_test:
      - alertname: LedgerMQNeedsRecover
        eval_time: 4m
        exp_alerts:
          - exp_labels: { cluster: c, node_id: a, severity: critical }
            exp_annotations:
              summary: 'Broker group a has lost a majority of its directories and waits for raft recover'
              runbook_url: docs/operations/alerts.md#ledgermqneedsrecover
  - name: 'LedgerMQNeedsRecover does not (one directory is lost: the group replaces it by itself)'
    interval: 15s
    input_series:
      - { series: 'ledgermq_raft_lost_voters{cluster="c",node_id="a",replica_id="1"}', values: '1+0x20' }
      - { series: 'ledgermq_raft_members{cluster="c",node_id="a",replica_id="1",role="voter"}', values: '3+0x20' }
      - { series: 'ledgermq_raft_is_leader{cluster="c",node_id="a",replica_id="1"}', values: '0+0x20' }
    alert_rule_test:
      - alertname: LedgerMQNeedsRecover
        eval_time: 4m
        exp_alerts: []
  - name: 'LedgerMQReplicaDown fires'
    interval: 15s
    input_series:
      - { series: 'up{job="ledgermq",instance="a-0:7462"}', values: '1 0+0x20' }
    alert_rule_test:
      - alertname: LedgerMQReplicaDown
        eval_time: 4m
        exp_alerts:
          - exp_labels: { job: ledgermq, instance: 'a-0:7462', severity: warning }
            exp_annotations:
              summary: 'a-0:7462 does not answer'
              runbook_url: docs/operations/alerts.md#ledgermqreplicadown
  - name: 'LedgerMQReplicaDown fires on (a crash loop that answered once)'
    interval: 15s
    input_series:
      - { series: 'up{job="ledgermq",instance="a-0:7462"}', values: '1 0+0x20 1 0+0x20' }
    alert_rule_test:
      - alertname: LedgerMQReplicaDown
        eval_time: 6m
        exp_alerts:
          - exp_labels: { job: ledgermq, instance: 'a-0:7462', severity: warning }
            exp_annotations:
              summary: 'a-0:7462 does not answer'
              runbook_url: docs/operations/alerts.md#ledgermqreplicadown
  - name: 'LedgerMQReplicaDown does not (a restart)'
    interval: 15s
    input_series:
      - { series: 'up{job="ledgermq",instance="a-0:7462"}', values: '1 0 0 0 1+0x20' }
    alert_rule_test:
      - alertname: LedgerMQReplicaDown
        eval_time: 4m
        exp_alerts: []
  - name: 'LedgerMQScrapeAbsent fires'
    interval: 15s
    input_series:
      - { series: 'up{job="another"}', values: '1+0x60' }
    alert_rule_test:
      - alertname: LedgerMQScrapeAbsent
        eval_time: 10m
        exp_alerts:
          - exp_labels: { job: ledgermq, severity: critical }
            exp_annotations:
              summary: 'Prometheus finds no replica of LedgerMQ to scrape'
              runbook_url: docs/operations/alerts.md#ledgermqscrapeabsent
  - name: 'LedgerMQScrapeAbsent fires beside a namespace that has targets'
    interval: 1m
    input_series:
      - { series: 'up{job="ledgermq",namespace="staging"}', values: '1+0x10' }
      - { series: 'up{job="ledgermq",namespace="prod"}', values: '1 1 stale' }
    alert_rule_test:
      - alertname: LedgerMQScrapeAbsent
        eval_time: 10m
        exp_alerts:
          - exp_labels: { namespace: prod, job: ledgermq, severity: critical }
            exp_annotations:
              summary: 'Prometheus finds no replica of LedgerMQ to scrape'
              runbook_url: docs/operations/alerts.md#ledgermqscrapeabsent
  - name: 'LedgerMQScrapeAbsent does not'
    interval: 15s
    input_series:
      - { series: 'up{job="ledgermq",instance="a-0:7462"}', values: '0+0x60' }
    alert_rule_test:
      - alertname: LedgerMQScrapeAbsent
        eval_time: 10m
        exp_alerts: []
  - name: 'LedgerMQReplicaNotServing fires'
    interval: 1m
    input_series:
      - { series: 'ledgermq_server_state{cluster="c",node_id="a",replica_id="1",state="forming"}', values: '1+0x20' }
    alert_rule_test:
      - alertname: LedgerMQReplicaNotServing
        eval_time: 20m
        exp_alerts:
          - exp_labels: { cluster: c, node_id: a, replica_id: '1', state: forming, severity: warning }
            exp_annotations:
              summary: 'Replica 1 of a has been forming for 15 minutes'
              runbook_url: docs/operations/alerts.md#ledgermqreplicanotserving
  - name: 'LedgerMQReplicaNotServing fires (it runs, and nobody adds it)'
    interval: 15s
    input_series:
      - { series: 'ledgermq_server_state{cluster="c",node_id="a",replica_id="4",state="running"}', values: '1+0x80' }
      - { series: 'ledgermq_raft_members{cluster="c",node_id="a",replica_id="4",role="voter"}', values: '0+0x80' }
    alert_rule_test:
      - alertname: LedgerMQReplicaNotServing
        eval_time: 17m
        exp_alerts:
          - exp_labels: { cluster: c, node_id: a, replica_id: "4", state: waiting, severity: warning }
            exp_annotations:
              summary: 'Replica 4 of a has been waiting for 15 minutes'
              runbook_url: docs/operations/alerts.md#ledgermqreplicanotserving
  - name: 'LedgerMQReplicaNotServing does not (ten minutes of recovery)'
    interval: 1m
    input_series:
      - { series: 'ledgermq_server_state{cluster="c",node_id="a",replica_id="1",state="recovering"}', values: '1+0x10 0+0x20' }
    alert_rule_test:
      - alertname: LedgerMQReplicaNotServing
        eval_time: 20m
        exp_alerts: []
  - name: 'LedgerMQReplicaSilent fires'
    interval: 15s
    input_series:
      - { series: 'ledgermq_raft_peer_silent_seconds{cluster="c",node_id="a",replica_id="1",peer="2"}', values: '0+15x20' }
    alert_rule_test:
      - alertname: LedgerMQReplicaSilent
        eval_time: 4m
        exp_alerts:
          - exp_labels: { cluster: c, node_id: a, replica_id: '1', peer: '2', severity: warning }
            exp_annotations:
              summary: 'The leader of a gets no messages from replica 2'
              runbook_url: docs/operations/alerts.md#ledgermqreplicasilent
  - name: 'LedgerMQReplicaSilent does not (a restart)'
    interval: 15s
    input_series:
      - { series: 'ledgermq_raft_peer_silent_seconds{cluster="c",node_id="a",replica_id="1",peer="2"}', values: '0 0 15 30 45 0+0x20' }
    alert_rule_test:
      - alertname: LedgerMQReplicaSilent
        eval_time: 4m
        exp_alerts: []
  - name: 'LedgerMQReplicaLagging fires'
    interval: 15s
    input_series:
      - { series: 'ledgermq_raft_last_index{cluster="c",node_id="a",replica_id="1"}', values: '1000000+1000x80' }
      - { series: 'ledgermq_raft_peer_match_index{cluster="c",node_id="a",replica_id="1",peer="2"}', values: '900000+1000x80' }
    alert_rule_test:
      - alertname: LedgerMQReplicaLagging
        eval_time: 15m
        exp_alerts:
          - exp_labels: { cluster: c, node_id: a, replica_id: '1', peer: '2', severity: warning }
            exp_annotations:
              summary: 'Replica 2 of a is 100000 entries behind its leader'
              runbook_url: docs/operations/alerts.md#ledgermqreplicalagging
  - name: 'LedgerMQReplicaLagging does not (it catches up)'
    interval: 15s
    input_series:
      - { series: 'ledgermq_raft_last_index{cluster="c",node_id="a",replica_id="1"}', values: '1000000+1000x80' }
      - { series: 'ledgermq_raft_peer_match_index{cluster="c",node_id="a",replica_id="1",peer="2"}', values: '900000+6000x20 1021000+1000x60' }
    alert_rule_test:
      - alertname: LedgerMQReplicaLagging
        eval_time: 15m
        exp_alerts: []
  - name: 'LedgerMQReplicaLagging does not (two pods of the leader have series)'
    interval: 15s
    input_series:
      - { series: 'ledgermq_raft_last_index{cluster="c",node_id="a",replica_id="1",instance="x1"}', values: '1000+0x8' }
      - { series: 'ledgermq_raft_last_index{cluster="c",node_id="a",replica_id="1",instance="x2"}', values: '1000+0x8' }
      - { series: 'ledgermq_raft_peer_match_index{cluster="c",node_id="a",replica_id="1",instance="x2",peer="2"}', values: '1000+0x8' }
    alert_rule_test:
      - alertname: LedgerMQReplicaLagging
        eval_time: 2m
        exp_alerts: []
  - name: 'LedgerMQVoteFloor fires'
    interval: 15s
    input_series:
      - { series: 'ledgermq_raft_vote_floor_index{cluster="c",node_id="a",replica_id="1"}', values: '1234+0x40' }
    alert_rule_test:
      - alertname: LedgerMQVoteFloor
        eval_time: 8m
        exp_alerts:
          - exp_labels: { cluster: c, node_id: a, replica_id: '1', severity: warning }
            exp_annotations:
              summary: 'Replica 1 of a votes only for replicas that have the damaged end of its log'
              runbook_url: docs/operations/alerts.md#ledgermqvotefloor
  - name: 'LedgerMQVoteFloor does not'
    interval: 15s
    input_series:
      - { series: 'ledgermq_raft_vote_floor_index{cluster="c",node_id="a",replica_id="1"}', values: '1234+0x8 0+0x40' }
    alert_rule_test:
      - alertname: LedgerMQVoteFloor
        eval_time: 8m
        exp_alerts: []
  - name: 'LedgerMQLeadershipFlapping fires'
    interval: 15s
    input_series:
      - { series: 'ledgermq_raft_leader_changes_total{cluster="c",node_id="a",replica_id="1"}', values: '1+1x60' }
      - { series: 'process_start_time_seconds{cluster="c",node_id="a",replica_id="1",node_type="broker",instance="x",pod="ledgermq-a-0"}', values: '1000+0x60' }
    alert_rule_test:
      - alertname: LedgerMQLeadershipFlapping
        eval_time: 10m
        exp_alerts:
          - exp_labels: { cluster: c, node_id: a, severity: warning }
            exp_annotations:
              summary: 'Leadership of a changes again and again'
              runbook_url: docs/operations/alerts.md#ledgermqleadershipflapping
  - name: 'LedgerMQLeadershipFlapping does not (a rollout: each replica hands over, and leadership is balanced again)'
    interval: 15s
    input_series:
      - { series: 'ledgermq_raft_leader_changes_total{cluster="c",node_id="a",replica_id="1"}', values: '1+0x8 2+0x1 3+0x8 4+0x1 5+0x8 6+0x1 7+0x40' }
      - { series: 'process_start_time_seconds{cluster="c",node_id="a",replica_id="3",node_type="broker",instance="z1",pod="ledgermq-a-2"}', values: '1000+0x8 stale' }
      - { series: 'process_start_time_seconds{cluster="c",node_id="a",replica_id="3",node_type="broker",instance="z2",pod="ledgermq-a-2"}', values: '_x10 2000+0x60' }
      - { series: 'process_start_time_seconds{cluster="c",node_id="a",replica_id="2",node_type="broker",instance="y1",pod="ledgermq-a-1"}', values: '1000+0x18 stale' }
      - { series: 'process_start_time_seconds{cluster="c",node_id="a",replica_id="2",node_type="broker",instance="y2",pod="ledgermq-a-1"}', values: '_x20 3000+0x50' }
      - { series: 'process_start_time_seconds{cluster="c",node_id="a",replica_id="1",node_type="broker",instance="x1",pod="ledgermq-a-0"}', values: '1000+0x28 stale' }
      - { series: 'process_start_time_seconds{cluster="c",node_id="a",replica_id="1",node_type="broker",instance="x2",pod="ledgermq-a-0"}', values: '_x30 4000+0x40' }
    alert_rule_test:
      - alertname: LedgerMQLeadershipFlapping
        eval_time: 12m
        exp_alerts: []
  - name: 'LedgerMQReplicaRestarts fires (a crash loop that answers now and then)'
    interval: 15s
    input_series:
      - { series: 'process_start_time_seconds{cluster="c",node_id="a",replica_id="1",node_type="broker",instance="x",pod="ledgermq-a-0"}', values: '1000 stale _x8 2000 stale _x20 3000 stale _x20 4000 stale _x20' }
    alert_rule_test:
      - alertname: LedgerMQReplicaRestarts
        eval_time: 30m
        exp_alerts:
          - exp_labels: { cluster: c, node_id: a, replica_id: '1', severity: critical }
            exp_annotations:
              summary: 'Replica 1 of a has been started again 3 times in an hour'
              runbook_url: docs/operations/alerts.md#ledgermqreplicarestarts
  - name: 'LedgerMQReplicaRestarts does not (four rollouts: another pod each time)'
    interval: 15s
    input_series:
      - { series: 'process_start_time_seconds{cluster="c",node_id="a",replica_id="1",node_type="broker",instance="x1",pod="ledgermq-a-0"}', values: '1000+0x8 stale' }
      - { series: 'process_start_time_seconds{cluster="c",node_id="a",replica_id="1",node_type="broker",instance="x2",pod="ledgermq-a-0"}', values: '_x10 2000+0x8 stale' }
      - { series: 'process_start_time_seconds{cluster="c",node_id="a",replica_id="1",node_type="broker",instance="x3",pod="ledgermq-a-0"}', values: '_x20 3000+0x8 stale' }
      - { series: 'process_start_time_seconds{cluster="c",node_id="a",replica_id="1",node_type="broker",instance="x4",pod="ledgermq-a-0"}', values: '_x30 4000+0x8 stale' }
      - { series: 'process_start_time_seconds{cluster="c",node_id="a",replica_id="1",node_type="broker",instance="x5",pod="ledgermq-a-0"}', values: '_x40 5000+0x60' }
    alert_rule_test:
      - alertname: LedgerMQReplicaRestarts
        eval_time: 15m
        exp_alerts: []
  - name: 'LedgerMQReplicaRestarts fires (a server that is stopped cleanly seven times)'
    interval: 15s
    input_series:
      - { series: 'process_start_time_seconds{cluster="c",node_id="a",replica_id="1",node_type="broker",instance="x"}', values: '1000+0x7 2000+0x7 3000+0x7 4000+0x7 5000+0x7 6000+0x7 7000+0x7 8000+0x7' }
      - { series: 'ledgermq_started_clean{cluster="c",node_id="a",replica_id="1",node_type="broker",instance="x"}', values: '1+0x63' }
    alert_rule_test:
      - alertname: LedgerMQReplicaRestarts
        eval_time: 15m
        exp_alerts:
          - exp_labels: { cluster: c, node_id: a, replica_id: '1', severity: critical }
            exp_annotations:
              summary: 'Replica 1 of a has been started again 7 times in an hour'
              runbook_url: docs/operations/alerts.md#ledgermqreplicarestarts
  - name: 'LedgerMQReplicaRestarts fires (a server that has never been stopped cleanly)'
    interval: 15s
    input_series:
      - { series: 'process_start_time_seconds{cluster="c",node_id="a",replica_id="1",node_type="broker",instance="x"}', values: '1000+0x7 2000+0x7 3000+0x7 4000+0x7' }
      - { series: 'ledgermq_started_clean{cluster="c",node_id="a",replica_id="1",node_type="broker",instance="x"}', values: '0+0x31' }
    alert_rule_test:
      - alertname: LedgerMQReplicaRestarts
        eval_time: 7m
        exp_alerts:
          - exp_labels: { cluster: c, node_id: a, replica_id: '1', severity: critical }
            exp_annotations:
              summary: 'Replica 1 of a has been started again 3 times in an hour'
              runbook_url: docs/operations/alerts.md#ledgermqreplicarestarts
  - name: 'LedgerMQDeadLetters does not (old letters, and six minutes without a scrape)'
    interval: 15s
    input_series:
      - { series: 'rocketmq_send_to_dlq_messages_total{instance="x",cluster="c",consumer_group="g",topic="t"}', values: '5+0x79 stale _x24 5+0x80' }
    promql_expr_test:
      - expr: count(ALERTS{alertstate="firing",alertname="LedgerMQDeadLetters"})
        eval_time: 35m30s
        exp_samples: []
  - name: 'LedgerMQDeadLetters fires (the first letters after a downtime)'
    interval: 15s
    input_series:
      - { series: 'up{job="ledgermq",instance="x"}', values: '1+0x3 0+0x59 1+0x100' }
      - { series: 'rocketmq_send_to_dlq_messages_total{job="ledgermq",instance="x",cluster="c",consumer_group="g",topic="t"}', values: '_x68 5+0x90' }
    promql_expr_test:
      - expr: count(ALERTS{alertstate="firing",alertname="LedgerMQDeadLetters"})
        eval_time: 18m
        exp_samples: [{ labels: '{}', value: 1 }]
  - name: 'LedgerMQReplicaRestarts does not (six clean stops of a server, and its recoveries)'
    interval: 15s
    input_series:
      - { series: 'process_start_time_seconds{cluster="c",node_id="a",replica_id="1",node_type="broker",instance="x"}', values: '1000+0x7 2000+0x7 3000+0x7 4000+0x7 5000+0x7 6000+0x7 7000+0x7' }
      - { series: 'ledgermq_started_clean{cluster="c",node_id="a",replica_id="1",node_type="broker",instance="x"}', values: '0+0x7 0 0 0 1+0x4 0 0 0 1+0x4 0 0 0 1+0x4 0 0 0 1+0x4 0 0 0 1+0x4 0 0 0 1+0x4' }
    alert_rule_test:
      - alertname: LedgerMQReplicaRestarts
        eval_time: 13m
        exp_alerts: []
  - name: 'LedgerMQReplicaEnded fires (a container that was started again in its pod)'
    interval: 15s
    input_series:
      - { series: 'process_start_time_seconds{cluster="c",node_id="a",replica_id="1",node_type="broker",instance="x",pod="ledgermq-a-0"}', values: '1000+0x8 2000+0x60' }
    alert_rule_test:
      - alertname: LedgerMQReplicaEnded
        eval_time: 5m
        exp_alerts:
          - exp_labels: { cluster: c, node_id: a, replica_id: '1', severity: warning }
            exp_annotations:
              summary: 'Replica 1 of a ended by itself and was started again'
              runbook_url: docs/operations/alerts.md#ledgermqreplicaended
  - name: 'LedgerMQReplicaEnded does not (a rollout; a restart of a process that is in no pod)'
    interval: 15s
    input_series:
      - { series: 'process_start_time_seconds{cluster="c",node_id="a",replica_id="1",node_type="broker",instance="x1",pod="ledgermq-a-0"}', values: '1000+0x8 stale' }
      - { series: 'process_start_time_seconds{cluster="c",node_id="a",replica_id="1",node_type="broker",instance="x2",pod="ledgermq-a-0"}', values: '_x10 2000+0x60' }
      - { series: 'process_start_time_seconds{cluster="c",node_id="b",replica_id="1",node_type="broker",instance="host:7462"}', values: '1000+0x8 2000+0x60' }
    alert_rule_test:
      - alertname: LedgerMQReplicaEnded
        eval_time: 5m
        exp_alerts: []
  - name: 'LedgerMQClockOff fires'
    interval: 15s
    input_series:
      - { series: 'ledgermq_clock_skew_seconds{cluster="c",node_id="a",replica_id="1"}', values: '-0.4+0x20' }
    alert_rule_test:
      - alertname: LedgerMQClockOff
        eval_time: 4m
        exp_alerts:
          - exp_labels: { cluster: c, node_id: a, replica_id: '1', severity: warning }
            exp_annotations:
              summary: 'The clock of replica 1 of a differs by 0.4 s from the other replicas'
              runbook_url: docs/operations/alerts.md#ledgermqclockoff
  - name: 'LedgerMQClockOff does not (it is being set)'
    interval: 15s
    input_series:
      - { series: 'ledgermq_clock_skew_seconds{cluster="c",node_id="a",replica_id="1"}', values: '-0.4+0x4 -0.1+0x20' }
    alert_rule_test:
      - alertname: LedgerMQClockOff
        eval_time: 4m
        exp_alerts: []
  - name: 'LedgerMQLogTimeOff fires'
    interval: 15s
    input_series:
      - { series: 'ledgermq_log_time_offset_seconds{cluster="c",node_id="a",replica_id="1"}', values: '3600+0x20' }
    alert_rule_test:
      - alertname: LedgerMQLogTimeOff
        eval_time: 4m
        exp_alerts:
          - exp_labels: { cluster: c, node_id: a, replica_id: '1', severity: warning }
            exp_annotations:
              summary: 'Log time of a is 3600 s ahead of the clocks: delays take up to twice as long'
              runbook_url: docs/operations/alerts.md#ledgermqlogtimeoff
  - name: 'LedgerMQLogTimeOff does not (the clocks were set forwards, and it has followed)'
    interval: 15s
    input_series:
      - { series: 'ledgermq_log_time_offset_seconds{cluster="c",node_id="a",replica_id="1"}', values: '-28800 0+0x20' }
    alert_rule_test:
      - alertname: LedgerMQLogTimeOff
        eval_time: 4m
        exp_alerts: []
  - name: 'LedgerMQEventLoopStalls fires'
    interval: 15s
    input_series:
      - { series: 'nodejs_eventloop_lag_max_seconds{cluster="c",node_id="a",replica_id="1",node_type="broker"}', values: '0.5+0x20' }
    alert_rule_test:
      - alertname: LedgerMQEventLoopStalls
        eval_time: 4m
        exp_alerts:
          - exp_labels: { cluster: c, node_id: a, replica_id: '1', node_type: broker, severity: warning }
            exp_annotations:
              summary: 'The event loop of replica 1 of a stalls for 0.5 s'
              runbook_url: docs/operations/alerts.md#ledgermqeventloopstalls
  - name: 'LedgerMQEventLoopStalls does not (one stall)'
    interval: 15s
    input_series:
      - { series: 'nodejs_eventloop_lag_max_seconds{cluster="c",node_id="a",replica_id="1",node_type="broker"}', values: '0.02+0x6 0.5 0.02+0x20' }
    alert_rule_test:
      - alertname: LedgerMQEventLoopStalls
        eval_time: 4m
        exp_alerts: []
  - name: 'LedgerMQUpgradeUnfinished fires'
    interval: 5m
    input_series:
      - { series: 'ledgermq_broker_feature_level{cluster="c",node_id="a",replica_id="1"}', values: '2+0x90' }
      - { series: 'ledgermq_broker_newest_feature_level{cluster="c",node_id="a",replica_id="1"}', values: '3+0x90' }
    alert_rule_test:
      - alertname: LedgerMQUpgradeUnfinished
        eval_time: 7h
        exp_alerts:
          - exp_labels: { cluster: c, node_id: a, replica_id: '1', severity: info }
            exp_annotations:
              summary: 'Broker group a still has the feature level of the previous release'
              runbook_url: docs/operations/alerts.md#ledgermqupgradeunfinished
  - name: 'LedgerMQUpgradeUnfinished does not'
    interval: 5m
    input_series:
      - { series: 'ledgermq_broker_feature_level{cluster="c",node_id="a",replica_id="1"}', values: '2+0x40 3+0x50' }
      - { series: 'ledgermq_broker_newest_feature_level{cluster="c",node_id="a",replica_id="1"}', values: '3+0x90' }
    alert_rule_test:
      - alertname: LedgerMQUpgradeUnfinished
        eval_time: 7h
        exp_alerts: []
  - name: 'LedgerMQMetricsLeftOut fires'
    interval: 15s
    input_series:
      - { series: 'ledgermq_metrics_left_out_series{cluster="c",node_id="a",replica_id="1"}', values: '10+0x40' }
    alert_rule_test:
      - alertname: LedgerMQMetricsLeftOut
        eval_time: 8m
        exp_alerts:
          - exp_labels: { cluster: c, node_id: a, replica_id: '1', severity: warning }
            exp_annotations:
              summary: 'The metrics page of replica 1 of a leaves out 10 series'
              runbook_url: docs/operations/alerts.md#ledgermqmetricsleftout
  - name: 'LedgerMQMetricsLeftOut does not'
    interval: 15s
    input_series:
      - { series: 'ledgermq_metrics_left_out_series{cluster="c",node_id="a",replica_id="1"}', values: '0+0x40' }
    alert_rule_test:
      - alertname: LedgerMQMetricsLeftOut
        eval_time: 8m
        exp_alerts: []
  - name: 'LedgerMQDescriptorsShort fires'
    interval: 15s
    input_series:
      - { series: 'process_open_fds{cluster="c",node_type="broker",node_id="a",replica_id="1"}', values: '950+0x60' }
      - { series: 'process_max_fds{cluster="c",node_type="broker",node_id="a",replica_id="1"}', values: '1000+0x60' }
    alert_rule_test:
      - alertname: LedgerMQDescriptorsShort
        eval_time: 10m
        exp_alerts:
          - exp_labels: { cluster: c, node_type: broker, node_id: a, replica_id: '1', severity: warning }
            exp_annotations:
              summary: 'Replica 1 of a uses 95% of its limit for open files and sockets'
              runbook_url: docs/operations/alerts.md#ledgermqdescriptorsshort
  - name: 'LedgerMQDescriptorsShort does not'
    interval: 15s
    input_series:
      - { series: 'process_open_fds{cluster="c",node_type="broker",node_id="a",replica_id="1"}', values: '500+0x60' }
      - { series: 'process_max_fds{cluster="c",node_type="broker",node_id="a",replica_id="1"}', values: '1000+0x60' }
    alert_rule_test:
      - alertname: LedgerMQDescriptorsShort
        eval_time: 10m
        exp_alerts: []
  - name: 'LedgerMQLogLinesLost fires'
    interval: 15s
    input_series:
      - { series: 'ledgermq_output_lost_lines_total{cluster="c",node_id="a",replica_id="1"}', values: '0x20 5+1x40' }
    alert_rule_test:
      - alertname: LedgerMQLogLinesLost
        eval_time: 10m
        exp_alerts:
          - exp_labels: { cluster: c, node_id: a, replica_id: '1', severity: warning }
            exp_annotations:
              summary: 'Standard output of replica 1 of a does not accept log lines: lines are lost'
              runbook_url: docs/operations/alerts.md#ledgermqloglineslost
  - name: 'LedgerMQLogLinesLost does not'
    interval: 15s
    input_series:
      - { series: 'ledgermq_output_lost_lines_total{cluster="c",node_id="a",replica_id="1"}', values: '7+0x60' }
    alert_rule_test:
      - alertname: LedgerMQLogLinesLost
        eval_time: 10m
        exp_alerts: []
  - name: 'LedgerMQDiskFilling fires (6 GB an hour of 40 that are left)'
    interval: 1m
    input_series:
      - { series: 'ledgermq_disk_free_bytes{cluster="c",node_id="a",replica_id="1"}', values: '40000000000-100000000x120' }
      - { series: 'ledgermq_disk_total_bytes{cluster="c",node_id="a",replica_id="1"}', values: '100000000000+0x120' }
    alert_rule_test:
      - alertname: LedgerMQDiskFilling
        eval_time: 1h
        exp_alerts:
          - exp_labels: { cluster: c, node_id: a, replica_id: '1', severity: warning }
            exp_annotations:
              summary: 'The disk of replica 1 of a is full within a day'
              runbook_url: docs/operations/alerts.md#ledgermqdiskfilling
  - name: 'LedgerMQDiskFilling does not (60 MB an hour)'
    interval: 1m
    input_series:
      - { series: 'ledgermq_disk_free_bytes{cluster="c",node_id="a",replica_id="1"}', values: '40000000000-1000000x120' }
      - { series: 'ledgermq_disk_total_bytes{cluster="c",node_id="a",replica_id="1"}', values: '100000000000+0x120' }
    alert_rule_test:
      - alertname: LedgerMQDiskFilling
        eval_time: 1h
        exp_alerts: []
  - name: 'LedgerMQDiskHigh fires'
    interval: 15s
    input_series:
      - { series: 'ledgermq_disk_free_bytes{cluster="c",node_id="a",replica_id="1"}', values: '12+0x80' }
      - { series: 'ledgermq_disk_total_bytes{cluster="c",node_id="a",replica_id="1"}', values: '100+0x80' }
    alert_rule_test:
      - alertname: LedgerMQDiskHigh
        eval_time: 15m
        exp_alerts:
          - exp_labels: { cluster: c, node_id: a, replica_id: '1', severity: warning }
            exp_annotations:
              summary: 'The disk of replica 1 of a is 88% full'
              runbook_url: docs/operations/alerts.md#ledgermqdiskhigh
  - name: 'LedgerMQDiskHigh does not'
    interval: 15s
    input_series:
      - { series: 'ledgermq_disk_free_bytes{cluster="c",node_id="a",replica_id="1"}', values: '16+0x80' }
      - { series: 'ledgermq_disk_total_bytes{cluster="c",node_id="a",replica_id="1"}', values: '100+0x80' }
    alert_rule_test:
      - alertname: LedgerMQDiskHigh
        eval_time: 15m
        exp_alerts: []
  - name: 'LedgerMQDiskNearlyFull fires'
    interval: 15s
    input_series:
      - { series: 'ledgermq_disk_free_bytes{cluster="c",node_id="a",replica_id="1"}', values: '5+0x80' }
      - { series: 'ledgermq_disk_total_bytes{cluster="c",node_id="a",replica_id="1"}', values: '100+0x80' }
    alert_rule_test:
      - alertname: LedgerMQDiskNearlyFull
        eval_time: 8m
        exp_alerts:
          - exp_labels: { cluster: c, node_id: a, replica_id: '1', severity: critical }
            exp_annotations:
              summary: 'The disk of replica 1 of a is 95% full'
              runbook_url: docs/operations/alerts.md#ledgermqdisknearlyfull
  - name: 'LedgerMQDiskNearlyFull does not'
    interval: 15s
    input_series:
      - { series: 'ledgermq_disk_free_bytes{cluster="c",node_id="a",replica_id="1"}', values: '12+0x80' }
      - { series: 'ledgermq_disk_total_bytes{cluster="c",node_id="a",replica_id="1"}', values: '100+0x80' }
    alert_rule_test:
      - alertname: LedgerMQDiskNearlyFull
        eval_time: 15m
        exp_alerts: []
  - name: 'LedgerMQWritesRefused fires'
    interval: 15s
    input_series:
      - { series: 'ledgermq_disk_below_reserve{cluster="c",node_id="a",replica_id="1"}', values: '1+0x20' }
    alert_rule_test:
      - alertname: LedgerMQWritesRefused
        eval_time: 3m
        exp_alerts:
          - exp_labels: { cluster: c, node_id: a, replica_id: '1', severity: critical }
            exp_annotations:
              summary: 'Replica 1 of a has no disk space left and rejects messages'
              runbook_url: docs/operations/alerts.md#ledgermqwritesrefused
  - name: 'LedgerMQWritesRefused does not'
    interval: 15s
    input_series:
      - { series: 'ledgermq_disk_below_reserve{cluster="c",node_id="a",replica_id="1"}', values: '1 0+0x20' }
    alert_rule_test:
      - alertname: LedgerMQWritesRefused
        eval_time: 3m
        exp_alerts: []
  - name: 'LedgerMQFsyncSlow fires'
    interval: 15s
    input_series:
      - { series: 'ledgermq_log_write_seconds_bucket{cluster="c",node_id="a",replica_id="1",le="0.1"}', values: '0+95x80' }
      - { series: 'ledgermq_log_write_seconds_bucket{cluster="c",node_id="a",replica_id="1",le="0.5"}', values: '0+100x80' }
      - { series: 'ledgermq_log_write_seconds_bucket{cluster="c",node_id="a",replica_id="1",le="+Inf"}', values: '0+100x80' }
    alert_rule_test:
      - alertname: LedgerMQFsyncSlow
        eval_time: 15m
        exp_alerts:
          - exp_labels: { cluster: c, node_id: a, replica_id: '1', severity: warning }
            exp_annotations:
              summary: 'One durable write in a hundred takes replica 1 of a more than 100 ms'
              runbook_url: docs/operations/alerts.md#ledgermqfsyncslow
  - name: 'LedgerMQFsyncSlow does not'
    interval: 15s
    input_series:
      - { series: 'ledgermq_log_write_seconds_bucket{cluster="c",node_id="a",replica_id="1",le="0.1"}', values: '0+100x80' }
      - { series: 'ledgermq_log_write_seconds_bucket{cluster="c",node_id="a",replica_id="1",le="0.5"}', values: '0+100x80' }
      - { series: 'ledgermq_log_write_seconds_bucket{cluster="c",node_id="a",replica_id="1",le="+Inf"}', values: '0+100x80' }
    alert_rule_test:
      - alertname: LedgerMQFsyncSlow
        eval_time: 15m
        exp_alerts: []
  - name: 'LedgerMQDiskStuck fires'
    interval: 15s
    input_series:
      - { series: 'rocketmq_storage_flush_behind_bytes{cluster="c",node_id="a",replica_id="1",storage_type="local",storage_medium="disk"}', values: '4096+0x20' }
      - { series: 'ledgermq_log_write_seconds_count{cluster="c",node_id="a",replica_id="1"}', values: '100+0x20' }
    alert_rule_test:
      - alertname: LedgerMQDiskStuck
        eval_time: 4m
        exp_alerts:
          - exp_labels: { cluster: c, node_id: a, replica_id: '1', severity: critical }
            exp_annotations:
              summary: 'The disk of replica 1 of a does not write'
              runbook_url: docs/operations/alerts.md#ledgermqdiskstuck
  - name: 'LedgerMQDiskStuck does not (something always waits while it writes)'
    interval: 15s
    input_series:
      - { series: 'rocketmq_storage_flush_behind_bytes{cluster="c",node_id="a",replica_id="1",storage_type="local",storage_medium="disk"}', values: '4096+0x20' }
      - { series: 'ledgermq_log_write_seconds_count{cluster="c",node_id="a",replica_id="1"}', values: '100+5x20' }
    alert_rule_test:
      - alertname: LedgerMQDiskStuck
        eval_time: 4m
        exp_alerts: []
  - name: 'LedgerMQRetentionHeld fires'
    interval: 1m
    input_series:
      - { series: 'ledgermq_retention_held_bytes{cluster="c",node_id="a",replica_id="1"}', values: '20+0x120' }
      - { series: 'ledgermq_disk_total_bytes{cluster="c",node_id="a",replica_id="1"}', values: '100+0x120' }
    alert_rule_test:
      - alertname: LedgerMQRetentionHeld
        eval_time: 90m
        exp_alerts:
          - exp_labels: { cluster: c, node_id: a, replica_id: '1', severity: warning }
            exp_annotations:
              summary: 'Backlogs, delayed messages or open transactions keep 20% of the disk of a from being freed'
              runbook_url: docs/operations/alerts.md#ledgermqretentionheld
  - name: 'LedgerMQRetentionHeld does not'
    interval: 1m
    input_series:
      - { series: 'ledgermq_retention_held_bytes{cluster="c",node_id="a",replica_id="1"}', values: '20+0x40 1+0x80' }
      - { series: 'ledgermq_disk_total_bytes{cluster="c",node_id="a",replica_id="1"}', values: '100+0x120' }
    alert_rule_test:
      - alertname: LedgerMQRetentionHeld
        eval_time: 90m
        exp_alerts: []
  - name: 'LedgerMQStandbyBehind fires (one replica is stuck)'
    interval: 15s
    input_series:
      - { series: 'ledgermq_standby_lag_seconds{cluster="c",node_id="a",replica_id="1"}', values: '5+0x20' }
      - { series: 'ledgermq_standby_lag_seconds{cluster="c",node_id="a",replica_id="2"}', values: '0+15x20' }
    alert_rule_test:
      - alertname: LedgerMQStandbyBehind
        eval_time: 5m
        exp_alerts:
          - exp_labels: { cluster: c, node_id: a, severity: warning }
            exp_annotations:
              summary: 'Standby c is 5m 0s behind in broker group a'
              runbook_url: docs/operations/alerts.md#ledgermqstandbybehind
  - name: 'LedgerMQStandbyBehind fires (a broker group is missing)'
    interval: 15s
    input_series:
      - { series: 'ledgermq_standby_followed_groups{cluster="c",node_id="a",replica_id="1"}', values: '2+0x20' }
      - { series: 'ledgermq_server_state{cluster="c",node_id="a",replica_id="1",state="following"}', values: '1+0x20' }
      - { series: 'ledgermq_server_state{cluster="c",node_id="a",replica_id="2",state="following"}', values: '1+0x20' }
    alert_rule_test:
      - alertname: LedgerMQStandbyBehind
        eval_time: 5m
        exp_alerts:
          - exp_labels: { cluster: c, severity: warning }
            exp_annotations:
              summary: 'Standby c lacks 1 of the broker groups of the other site'
              runbook_url: docs/operations/alerts.md#ledgermqstandbybehind
  - name: 'LedgerMQStandbyBehind does not (idle groups, of which one is promoted already)'
    interval: 15s
    input_series:
      - { series: 'ledgermq_standby_lag_seconds{cluster="c",node_id="a",replica_id="1"}', values: '70+0x20' }
      - { series: 'ledgermq_standby_followed_groups{cluster="c",node_id="a",replica_id="1"}', values: '2+0x20' }
      - { series: 'ledgermq_server_state{cluster="c",node_id="a",replica_id="1",state="following"}', values: '1+0x20' }
      - { series: 'ledgermq_server_state{cluster="c",node_id="b",replica_id="1",state="running"}', values: '1+0x20' }
    alert_rule_test:
      - alertname: LedgerMQStandbyBehind
        eval_time: 5m
        exp_alerts: []
  - name: 'LedgerMQStandbyUnheard fires'
    interval: 15s
    input_series:
      - { series: 'ledgermq_standby_unheard{cluster="c",node_id="a",replica_id="1"}', values: '1+0x40' }
      - { series: 'ledgermq_standby_lag_seconds{cluster="c",node_id="a",replica_id="1"}', values: '2+0x40' }
    alert_rule_test:
      - alertname: LedgerMQStandbyUnheard
        eval_time: 6m
        exp_alerts:
          - exp_labels: { cluster: c, node_id: a, severity: warning }
            exp_annotations:
              summary: 'Broker group a of the other site would not notice a promotion of standby c'
              runbook_url: docs/operations/alerts.md#ledgermqstandbyunheard
  - name: 'LedgerMQStandbyUnheard does not (after a start, and while the other site is down)'
    interval: 15s
    input_series:
      - { series: 'ledgermq_standby_unheard{cluster="c",node_id="a",replica_id="1"}', values: '1+0x2 0+0x40' }
      - { series: 'ledgermq_standby_unheard{cluster="c",node_id="b",replica_id="1"}', values: '1+0x40' }
      - { series: 'ledgermq_standby_lag_seconds{cluster="c",node_id="b",replica_id="1"}', values: '300+15x40' }
    alert_rule_test:
      - alertname: LedgerMQStandbyUnheard
        eval_time: 6m
        exp_alerts: []
  - name: 'LedgerMQSuperseded fires'
    interval: 15s
    input_series:
      - { series: 'ledgermq_group_superseded{cluster="c",node_id="a",replica_id="1"}', values: '1+0x40' }
    alert_rule_test:
      - alertname: LedgerMQSuperseded
        eval_time: 6m
        exp_alerts:
          - exp_labels: { cluster: c, node_id: a, severity: warning }
            exp_annotations:
              summary: 'Broker group a of site c was replaced by the other site, and does not follow it'
              runbook_url: docs/operations/alerts.md#ledgermqsuperseded
  - name: 'LedgerMQSuperseded does not (a promotion two minutes ago, and a site that has rejoined)'
    interval: 15s
    input_series:
      - { series: 'ledgermq_group_superseded{cluster="c",node_id="a",replica_id="1"}', values: '0+0x15 1+0x20' }
      - { series: 'ledgermq_group_superseded{cluster="c",node_id="b",replica_id="1"}', values: '1+0x8 0+0x30' }
    alert_rule_test:
      - alertname: LedgerMQSuperseded
        eval_time: 6m
        exp_alerts: []
  - name: 'LedgerMQDigestMismatch fires'
    interval: 15s
    input_series:
      - { series: 'ledgermq_broker_digest_checkpoint{cluster="c",node_id="a",replica_id="1"}', values: '7+0x20' }
      - { series: 'ledgermq_broker_digest_checkpoint{cluster="c",node_id="a",replica_id="2"}', values: '8+0x20' }
      - { series: 'ledgermq_broker_digest_checkpoint_index{cluster="c",node_id="a",replica_id="1"}', values: '500+0x20' }
      - { series: 'ledgermq_broker_digest_checkpoint_index{cluster="c",node_id="a",replica_id="2"}', values: '500+0x20' }
    alert_rule_test:
      - alertname: LedgerMQDigestMismatch
        eval_time: 2m
        exp_alerts:
          - exp_labels: { cluster: c, node_id: a, severity: critical }
            exp_annotations:
              summary: 'Replicas of a have different states at the same index'
              runbook_url: docs/operations/alerts.md#ledgermqdigestmismatch
  - name: 'LedgerMQDigestMismatch does not (one is a minute behind)'
    interval: 15s
    input_series:
      - { series: 'ledgermq_broker_digest_checkpoint{cluster="c",node_id="a",replica_id="1"}', values: '7+0x20' }
      - { series: 'ledgermq_broker_digest_checkpoint{cluster="c",node_id="a",replica_id="2"}', values: '8+0x20' }
      - { series: 'ledgermq_broker_digest_checkpoint_index{cluster="c",node_id="a",replica_id="1"}', values: '500+0x20' }
      - { series: 'ledgermq_broker_digest_checkpoint_index{cluster="c",node_id="a",replica_id="2"}', values: '400+0x20' }
    alert_rule_test:
      - alertname: LedgerMQDigestMismatch
        eval_time: 2m
        exp_alerts: []
  - name: 'LedgerMQReplicasDiffer fires'
    interval: 15s
    input_series:
      - { series: 'ledgermq_log_differences_total{cluster="c",node_id="a",replica_id="1"}', values: '0 0 0 1+0x20' }
    alert_rule_test:
      - alertname: LedgerMQReplicasDiffer
        eval_time: 3m
        exp_alerts:
          - exp_labels: { cluster: c, node_id: a, replica_id: '1', severity: critical }
            exp_annotations:
              summary: 'The log of replica 1 of a is undamaged but differs from that of another replica'
              runbook_url: docs/operations/alerts.md#ledgermqreplicasdiffer
  - name: 'LedgerMQReplicasDiffer does not'
    interval: 15s
    input_series:
      - { series: 'ledgermq_log_differences_total{cluster="c",node_id="a",replica_id="1"}', values: '1+0x20' }
    alert_rule_test:
      - alertname: LedgerMQReplicasDiffer
        eval_time: 3m
        exp_alerts: []
  - name: 'LedgerMQDamageFound fires'
    interval: 15s
    input_series:
      - { series: 'ledgermq_log_damages_total{cluster="c",node_id="a",replica_id="1"}', values: '0 0 0 1+0x20' }
      - { series: 'ledgermq_log_corruptions_total{cluster="c",node_id="a",replica_id="1"}', values: '0+0x20' }
    alert_rule_test:
      - alertname: LedgerMQDamageFound
        eval_time: 3m
        exp_alerts:
          - exp_labels: { cluster: c, node_id: a, replica_id: '1', severity: warning }
            exp_annotations:
              summary: 'Stored bytes of replica 1 of a are damaged'
              runbook_url: docs/operations/alerts.md#ledgermqdamagefound
  - name: 'LedgerMQDamageFound does not'
    interval: 15s
    input_series:
      - { series: 'ledgermq_log_damages_total{cluster="c",node_id="a",replica_id="1"}', values: '2+0x20' }
      - { series: 'ledgermq_log_corruptions_total{cluster="c",node_id="a",replica_id="1"}', values: '0+0x20' }
    alert_rule_test:
      - alertname: LedgerMQDamageFound
        eval_time: 3m
        exp_alerts: []
  - name: 'LedgerMQDamageNotRepaired fires'
    interval: 15s
    input_series:
      - { series: 'ledgermq_log_damaged{cluster="c",node_id="a",replica_id="1"}', values: '1+0x60' }
    alert_rule_test:
      - alertname: LedgerMQDamageNotRepaired
        eval_time: 12m
        exp_alerts:
          - exp_labels: { cluster: c, node_id: a, replica_id: '1', severity: critical }
            exp_annotations:
              summary: 'Damage in the log of replica 1 of a cannot be repaired: no running replica has a good copy'
              runbook_url: docs/operations/alerts.md#ledgermqdamagenotrepaired
  - name: 'LedgerMQDamageNotRepaired does not'
    interval: 15s
    input_series:
      - { series: 'ledgermq_log_damaged{cluster="c",node_id="a",replica_id="1"}', values: '1+0x20 0+0x40' }
    alert_rule_test:
      - alertname: LedgerMQDamageNotRepaired
        eval_time: 12m
        exp_alerts: []
  - name: 'LedgerMQLogNotVerified fires'
    interval: 15s
    input_series:
      - { series: 'ledgermq_log_scrub_pass_age_seconds{cluster="c",node_id="a",replica_id="1"}', values: '259200+15x20' }
    alert_rule_test:
      - alertname: LedgerMQLogNotVerified
        eval_time: 2m
        exp_alerts:
          - exp_labels: { cluster: c, node_id: a, replica_id: '1', severity: warning }
            exp_annotations:
              summary: 'Replica 1 of a has not verified its whole log for three days'
              runbook_url: docs/operations/alerts.md#ledgermqlognotverified
  - name: 'LedgerMQLogNotVerified does not'
    interval: 15s
    input_series:
      - { series: 'ledgermq_log_scrub_pass_age_seconds{cluster="c",node_id="a",replica_id="1"}', values: '172800+15x20' }
    alert_rule_test:
      - alertname: LedgerMQLogNotVerified
        eval_time: 2m
        exp_alerts: []
  - name: 'LedgerMQBrokerDead fires'
    interval: 15s
    input_series:
      - { series: 'ledgermq_gossip_members{cluster="c",node_id="a",replica_id="1",state="dead"}', values: '2+0x20' }
    alert_rule_test:
      - alertname: LedgerMQBrokerDead
        eval_time: 3m
        exp_alerts:
          - exp_labels: { cluster: c, severity: warning }
            exp_annotations:
              summary: '2 brokers of cluster c do not answer the others'
              runbook_url: docs/operations/alerts.md#ledgermqbrokerdead
  - name: 'LedgerMQBrokerDead does not'
    interval: 15s
    input_series:
      - { series: 'ledgermq_gossip_members{cluster="c",node_id="a",replica_id="1",state="dead"}', values: '0+0x20' }
      - { series: 'ledgermq_gossip_members{cluster="c",node_id="a",replica_id="1",state="suspect"}', values: '2+0x20' }
    alert_rule_test:
      - alertname: LedgerMQBrokerDead
        eval_time: 3m
        exp_alerts: []
  - name: 'LedgerMQGossipConflict fires'
    interval: 15s
    input_series:
      - { series: 'ledgermq_gossip_conflicts_total{cluster="c",node_id="a",replica_id="1"}', values: '0 0 1+0x20' }
    alert_rule_test:
      - alertname: LedgerMQGossipConflict
        eval_time: 3m
        exp_alerts:
          - exp_labels: { cluster: c, node_id: a, replica_id: '1', severity: critical }
            exp_annotations:
              summary: 'Two processes use the same brokerName and replicaId: conflicting records received by replica 1 of a'
              runbook_url: docs/operations/alerts.md#ledgermqgossipconflict
  - name: 'LedgerMQGossipConflict does not'
    interval: 15s
    input_series:
      - { series: 'ledgermq_gossip_conflicts_total{cluster="c",node_id="a",replica_id="1"}', values: '0+0x20' }
    alert_rule_test:
      - alertname: LedgerMQGossipConflict
        eval_time: 3m
        exp_alerts: []
  - name: 'LedgerMQGossipRefused fires'
    interval: 15s
    input_series:
      - { series: 'ledgermq_gossip_refused_total{cluster="c",node_id="a",replica_id="1",reason="mac"}', values: '0+1x80' }
    alert_rule_test:
      - alertname: LedgerMQGossipRefused
        eval_time: 15m
        exp_alerts:
          - exp_labels: { cluster: c, node_id: a, replica_id: '1', reason: mac, severity: warning }
            exp_annotations:
              summary: 'Replica 1 of a rejects gossip (mac)'
              runbook_url: docs/operations/alerts.md#ledgermqgossiprefused
  - name: 'LedgerMQGossipRefused does not'
    interval: 15s
    input_series:
      - { series: 'ledgermq_gossip_refused_total{cluster="c",node_id="a",replica_id="1",reason="mac"}', values: '3+0x80' }
      - { series: 'ledgermq_gossip_refused_total{cluster="c",node_id="a",replica_id="1",reason="malformed"}', values: '0+1x80' }
    alert_rule_test:
      - alertname: LedgerMQGossipRefused
        eval_time: 15m
        exp_alerts: []
  - name: 'LedgerMQGossipSilent fires'
    interval: 15s
    input_series:
      - { series: 'ledgermq_gossip_silent{cluster="c",node_id="a",replica_id="1"}', values: '0 0 1+0x40' }
    alert_rule_test:
      - alertname: LedgerMQGossipSilent
        eval_time: 8m
        exp_alerts:
          - exp_labels: { cluster: c, node_id: a, replica_id: '1', severity: warning }
            exp_annotations:
              summary: 'Replica 1 of a gets no answers to gossip: the seeds are down, or UDP is blocked'
              runbook_url: docs/operations/alerts.md#ledgermqgossipsilent
  - name: 'LedgerMQGossipSilent does not'
    interval: 15s
    input_series:
      - { series: 'ledgermq_gossip_silent{cluster="c",node_id="a",replica_id="1"}', values: '0 0 1+0x10 0+0x40' }
    alert_rule_test:
      - alertname: LedgerMQGossipSilent
        eval_time: 8m
        exp_alerts: []
  - name: 'LedgerMQTopicConflict fires'
    interval: 15s
    input_series:
      - { series: 'ledgermq_topic_conflicts{cluster="c",node_id="a",replica_id="1"}', values: '1+0x60' }
    alert_rule_test:
      - alertname: LedgerMQTopicConflict
        eval_time: 8m
        exp_alerts:
          - exp_labels: { cluster: c, severity: warning }
            exp_annotations:
              summary: '1 topics of cluster c were created twice with the same name'
              runbook_url: docs/operations/alerts.md#ledgermqtopicconflict
  - name: 'LedgerMQTopicConflict does not'
    interval: 15s
    input_series:
      - { series: 'ledgermq_topic_conflicts{cluster="c",node_id="a",replica_id="1"}', values: '1+0x8 0+0x60' }
    alert_rule_test:
      - alertname: LedgerMQTopicConflict
        eval_time: 8m
        exp_alerts: []
  - name: 'LedgerMQSendErrors fires'
    interval: 15s
    input_series:
      - { series: 'rocketmq_rpc_latency_milliseconds_count{cluster="c",node_id="a",replica_id="1",request_code="send",result="failed",response_code="DISK_FULL"}', values: '0+10x60' }
      - { series: 'rocketmq_rpc_latency_milliseconds_count{cluster="c",node_id="a",replica_id="1",request_code="send",result="success",response_code="OK"}', values: '0+90x60' }
    alert_rule_test:
      - alertname: LedgerMQSendErrors
        eval_time: 12m
        exp_alerts:
          - exp_labels: { cluster: c, node_id: a, response_code: DISK_FULL, severity: warning }
            exp_annotations:
              summary: '10% of the sends to a fail with DISK_FULL'
              runbook_url: docs/operations/alerts.md#ledgermqsenderrors
  - name: 'LedgerMQSendErrors does not (a quota refuses half of them, and one in a thousand is wrong)'
    interval: 15s
    input_series:
      - { series: 'rocketmq_rpc_latency_milliseconds_count{cluster="c",node_id="a",replica_id="1",request_code="send",result="failed",response_code="QUOTA_EXCEEDED"}', values: '0+500x60' }
      - { series: 'rocketmq_rpc_latency_milliseconds_count{cluster="c",node_id="a",replica_id="1",request_code="send",result="failed",response_code="TOPIC_NOT_FOUND"}', values: '0+1x60' }
      - { series: 'rocketmq_rpc_latency_milliseconds_count{cluster="c",node_id="a",replica_id="1",request_code="send",result="success",response_code="OK"}', values: '0+500x60' }
    alert_rule_test:
      - alertname: LedgerMQSendErrors
        eval_time: 12m
        exp_alerts: []
  - name: 'LedgerMQRequestsRefused fires (with a pause for a new leader)'
    interval: 15s
    input_series:
      - { series: 'ledgermq_gateway_refusing{cluster="c",node_id="a",replica_id="1",code="TOPIC_NOT_FOUND",topic="orders"}', values: '1+0x10 stale _x3 1+0x30' }
    alert_rule_test:
      - alertname: LedgerMQRequestsRefused
        eval_time: 6m
        exp_alerts:
          - exp_labels: { cluster: c, code: TOPIC_NOT_FOUND, topic: orders, severity: warning }
            exp_annotations:
              summary: 'Requests for orders keep failing with TOPIC_NOT_FOUND'
              runbook_url: docs/operations/alerts.md#ledgermqrequestsrefused
  - name: 'LedgerMQRequestsRefused fires (a consumer group)'
    interval: 15s
    input_series:
      - { series: 'ledgermq_gateway_refusing{cluster="c",node_id="a",replica_id="1",code="NO_PERMISSION",consumer_group="billing"}', values: '1+0x40' }
    alert_rule_test:
      - alertname: LedgerMQRequestsRefused
        eval_time: 6m
        exp_alerts:
          - exp_labels: { cluster: c, code: NO_PERMISSION, consumer_group: billing, severity: warning }
            exp_annotations:
              summary: 'Requests for billing keep failing with NO_PERMISSION'
              runbook_url: docs/operations/alerts.md#ledgermqrequestsrefused
  - name: 'LedgerMQRequestsRefused does not (the topic comes two minutes after its service; a quota)'
    interval: 15s
    input_series:
      - { series: 'ledgermq_gateway_refusing{cluster="c",node_id="a",replica_id="1",code="TOPIC_NOT_FOUND",topic="orders"}', values: '1+0x8 stale' }
      - { series: 'ledgermq_gateway_refusing{cluster="c",node_id="a",replica_id="1",code="QUOTA_EXCEEDED",topic="orders"}', values: '1+0x40' }
    alert_rule_test:
      - alertname: LedgerMQRequestsRefused
        eval_time: 5m
        exp_alerts: []
  - name: 'LedgerMQSendSlow fires'
    interval: 15s
    input_series:
      - { series: 'rocketmq_rpc_latency_milliseconds_bucket{cluster="c",node_id="a",replica_id="1",request_code="send",le="1000"}', values: '0+95x80' }
      - { series: 'rocketmq_rpc_latency_milliseconds_bucket{cluster="c",node_id="a",replica_id="1",request_code="send",le="+Inf"}', values: '0+100x80' }
      - { series: 'rocketmq_rpc_latency_milliseconds_bucket{cluster="c",node_id="a",replica_id="1",request_code="send",le="3000"}', values: '0+100x80' }
    alert_rule_test:
      - alertname: LedgerMQSendSlow
        eval_time: 18m
        exp_alerts:
          - exp_labels: { cluster: c, node_id: a, severity: warning }
            exp_annotations:
              summary: 'One send in a hundred to a takes more than a second'
              runbook_url: docs/operations/alerts.md#ledgermqsendslow
  - name: 'LedgerMQSendSlow does not'
    interval: 15s
    input_series:
      - { series: 'rocketmq_rpc_latency_milliseconds_bucket{cluster="c",node_id="a",replica_id="1",request_code="send",le="1000"}', values: '0+100x80' }
      - { series: 'rocketmq_rpc_latency_milliseconds_bucket{cluster="c",node_id="a",replica_id="1",request_code="send",le="+Inf"}', values: '0+100x80' }
      - { series: 'rocketmq_rpc_latency_milliseconds_bucket{cluster="c",node_id="a",replica_id="1",request_code="pull",le="3000"}', values: '0+100x80' }
    alert_rule_test:
      - alertname: LedgerMQSendSlow
        eval_time: 18m
        exp_alerts: []
  - name: 'LedgerMQQuotaThrottling fires'
    interval: 15s
    input_series:
      - { series: 'ledgermq_broker_quota_refused_total{cluster="c",node_id="a",replica_id="1",kind="namespace",name="shop"}', values: '0+5x100' }
    alert_rule_test:
      - alertname: LedgerMQQuotaThrottling
        eval_time: 20m
        exp_alerts:
          - exp_labels: { cluster: c, kind: namespace, name: shop, severity: warning }
            exp_annotations:
              summary: 'The quota of namespace shop has been rejecting requests for 15 minutes'
              runbook_url: docs/operations/alerts.md#ledgermqquotathrottling
  - name: 'LedgerMQQuotaThrottling does not (a burst)'
    interval: 15s
    input_series:
      - { series: 'ledgermq_broker_quota_refused_total{cluster="c",node_id="a",replica_id="1",kind="namespace",name="shop"}', values: '0+5x20 100+0x80' }
    alert_rule_test:
      - alertname: LedgerMQQuotaThrottling
        eval_time: 20m
        exp_alerts: []
  - name: 'LedgerMQConnectionsRefused fires'
    interval: 15s
    input_series:
      - { series: 'ledgermq_gateway_connections_refused_total{cluster="c",node_id="a",replica_id="1",reason="TOO_MANY"}', values: '0+1x60' }
    alert_rule_test:
      - alertname: LedgerMQConnectionsRefused
        eval_time: 10m
        exp_alerts:
          - exp_labels: { cluster: c, node_id: a, reason: TOO_MANY, severity: warning }
            exp_annotations:
              summary: 'a rejects connections (TOO_MANY)'
              runbook_url: docs/operations/alerts.md#ledgermqconnectionsrefused
  - name: 'LedgerMQConnectionsRefused does not'
    interval: 15s
    input_series:
      - { series: 'ledgermq_gateway_connections_refused_total{cluster="c",node_id="a",replica_id="1",reason="TOO_MANY"}', values: '9+0x60' }
      - { series: 'ledgermq_gateway_connections_refused_total{cluster="c",node_id="a",replica_id="1",reason="NOT_READY"}', values: '0+1x60' }
    alert_rule_test:
      - alertname: LedgerMQConnectionsRefused
        eval_time: 10m
        exp_alerts: []
  - name: 'LedgerMQConsumerLag fires for a job queue although its leader changes every four minutes, and ends after the trouble'
    interval: 15s
    input_series:
      - { series: 'ledgermq_job_queue_trouble_seconds{cluster="c",node_id="a",replica_id="1",consumer_group="mails",topic="mails"}', values: '0+15x15 stale _x15 _ 0 510+15x13 stale' }
      - { series: 'ledgermq_job_queue_trouble_seconds{cluster="c",node_id="a",replica_id="2",consumer_group="mails",topic="mails"}', values: '_x16 _ 0 270+15x13 stale _x15 _ 0x20' }
    alert_rule_test:
      - alertname: LedgerMQConsumerLag
        eval_time: 12m
        exp_alerts:
          - exp_labels: { cluster: c, consumer_group: mails, topic: mails, kind: jobs, severity: warning }
            exp_annotations:
              summary: 'Job queue mails has been in trouble for 11m 45s in mails'
              runbook_url: docs/operations/alerts.md#ledgermqconsumerlag
      - alertname: LedgerMQConsumerLag
        eval_time: 15m
        exp_alerts: []
  - name: 'LedgerMQConsumersGone does not (one is connected to another replica; and one whose group has nothing to do)'
    interval: 15s
    input_series:
      - { series: 'rocketmq_consumer_lag_messages{cluster="c",node_id="a",replica_id="1",consumer_group="billing",topic="orders",is_retry="false",is_system="false"}', values: '50+0x60' }
      - { series: 'rocketmq_consumer_connections{cluster="c",node_id="a",replica_id="2",consumer_group="billing"}', values: '1+0x60' }
      - { series: 'rocketmq_consumer_lag_messages{cluster="c",node_id="a",replica_id="1",consumer_group="idle",topic="orders"}', values: '0+0x60' }
    alert_rule_test:
      - alertname: LedgerMQConsumersGone
        eval_time: 12m
        exp_alerts: []
  - name: 'LedgerMQConsumersGone does not (it pops, and is never done; and a broadcasting member that is away)'
    interval: 15s
    input_series:
      - { series: 'rocketmq_consumer_lag_messages{cluster="c",node_id="a",replica_id="1",consumer_group="billing",topic="orders"}', values: '5+0x60' }
      - { series: 'rocketmq_messages_out_total{cluster="c",node_id="a",replica_id="1",consumer_group="billing",topic="orders"}', values: '0+10x60' }
      - { series: 'rocketmq_consumer_lag_messages{cluster="c",node_id="a",replica_id="1",consumer_group="%BROADCAST%prices%shop-1",topic="prices"}', values: '5+0x60' }
    alert_rule_test:
      - alertname: LedgerMQConsumersGone
        eval_time: 12m
        exp_alerts: []
  - name: 'LedgerMQGroupsNearLimit fires'
    interval: 15s
    input_series:
      - { series: 'rocketmq_consumer_group_number{cluster="c",node_id="a",replica_id="1"}', values: '46000+0x100' }
    alert_rule_test:
      - alertname: LedgerMQGroupsNearLimit
        eval_time: 20m
        exp_alerts:
          - exp_labels: { cluster: c, node_id: a, replica_id: '1', severity: warning }
            exp_annotations:
              summary: 'a has 46000 consumer groups; the limit is 50000'
              runbook_url: docs/operations/alerts.md#ledgermqgroupsnearlimit
  - name: 'LedgerMQGroupsNearLimit does not'
    interval: 15s
    input_series:
      - { series: 'rocketmq_consumer_group_number{cluster="c",node_id="a",replica_id="1"}', values: '9000+0x100' }
    alert_rule_test:
      - alertname: LedgerMQGroupsNearLimit
        eval_time: 20m
        exp_alerts: []
  - name: 'LedgerMQTransactionsUnanswered does not (a replaced site)'
    interval: 15s
    input_series:
      - { series: 'ledgermq_transaction_unanswered_seconds{cluster="c",node_id="a",replica_id="1"}', values: '700+15x40' }
      - { series: 'ledgermq_group_superseded{cluster="c",node_id="a",replica_id="1"}', values: '1+0x40' }
    alert_rule_test:
      - alertname: LedgerMQTransactionsUnanswered
        eval_time: 8m
        exp_alerts: []
  - name: 'LedgerMQArchiveBehind fires'
    interval: 15s
    input_series:
      - { series: 'ledgermq_archive_lag_seconds{cluster="c",node_id="a",replica_id="1"}', values: '400+15x20' }
    alert_rule_test:
      - alertname: LedgerMQArchiveBehind
        eval_time: 4m
        exp_alerts:
          - exp_labels: { cluster: c, node_id: a, severity: warning }
            exp_annotations:
              summary: 'The archive of a is more than five minutes behind'
              runbook_url: docs/operations/alerts.md#ledgermqarchivebehind
  - name: 'LedgerMQArchiveBehind does not'
    interval: 15s
    input_series:
      - { series: 'ledgermq_archive_lag_seconds{cluster="c",node_id="a",replica_id="1"}', values: '400+0x2 8+0x20' }
    alert_rule_test:
      - alertname: LedgerMQArchiveBehind
        eval_time: 4m
        exp_alerts: []
  - name: 'LedgerMQArchiveFailing fires'
    interval: 15s
    input_series:
      - { series: 'ledgermq_archive_failing{cluster="c",node_id="a",replica_id="1"}', values: '1+0x20' }
    alert_rule_test:
      - alertname: LedgerMQArchiveFailing
        eval_time: 4m
        exp_alerts:
          - exp_labels: { cluster: c, node_id: a, severity: warning }
            exp_annotations:
              summary: 'Broker group a cannot write or prune its archive'
              runbook_url: docs/operations/alerts.md#ledgermqarchivefailing
  - name: 'LedgerMQArchiveFailing does not'
    interval: 15s
    input_series:
      - { series: 'ledgermq_archive_failing{cluster="c",node_id="a",replica_id="1"}', values: '1+0x4 0+0x20' }
    alert_rule_test:
      - alertname: LedgerMQArchiveFailing
        eval_time: 4m
        exp_alerts: []
  - name: 'LedgerMQArchiveGap fires'
    interval: 15s
    input_series:
      - { series: 'ledgermq_archive_gaps_total{cluster="c",node_id="a",replica_id="1"}', values: '0+0x8 1+0x12' }
    alert_rule_test:
      - alertname: LedgerMQArchiveGap
        eval_time: 4m
        exp_alerts:
          - exp_labels: { cluster: c, node_id: a, severity: critical }
            exp_annotations:
              summary: 'The archive of a has a gap'
              runbook_url: docs/operations/alerts.md#ledgermqarchivegap
  - name: 'LedgerMQArchiveGap does not'
    interval: 15s
    input_series:
      - { series: 'ledgermq_archive_gaps_total{cluster="c",node_id="a",replica_id="1"}', values: '1+0x20' }
    alert_rule_test:
      - alertname: LedgerMQArchiveGap
        eval_time: 4m
        exp_alerts: []
  - name: 'LedgerMQMajorityDown fires (all are gone)'
    interval: 15s
    input_series:
      - { series: 'ledgermq_server_state{cluster="c",node_id="a",replica_id="1",state="running"}', values: '1+0x8 stale' }
      - { series: 'ledgermq_raft_members{cluster="c",node_id="a",replica_id="1",role="voter"}', values: '3+0x8 stale' }
    alert_rule_test:
      - alertname: LedgerMQMajorityDown
        eval_time: 6m
        exp_alerts:
          - exp_labels: { cluster: c, node_id: a, severity: critical }
            exp_annotations:
              summary: 'Broker group a: fewer than a majority of its replicas are running'
              runbook_url: docs/operations/alerts.md#ledgermqmajoritydown
  - name: 'LedgerMQDigestMismatch fires (still, while one is a minute behind)'
    interval: 15s
    input_series:
      - { series: 'ledgermq_broker_digest_checkpoint{cluster="c",node_id="a",replica_id="1"}', values: '7+0x40' }
      - { series: 'ledgermq_broker_digest_checkpoint{cluster="c",node_id="a",replica_id="2"}', values: '8+0x40' }
      - { series: 'ledgermq_broker_digest_checkpoint_index{cluster="c",node_id="a",replica_id="1"}', values: '500+0x20 600+0x20' }
      - { series: 'ledgermq_broker_digest_checkpoint_index{cluster="c",node_id="a",replica_id="2"}', values: '500+0x40' }
    alert_rule_test:
      - alertname: LedgerMQDigestMismatch
        eval_time: 8m
        exp_alerts:
          - exp_labels: { cluster: c, node_id: a, severity: critical }
            exp_annotations:
              summary: 'Replicas of a have different states at the same index'
              runbook_url: docs/operations/alerts.md#ledgermqdigestmismatch
  - name: 'LedgerMQUnprotected fires'
    interval: 15s
    input_series:
      - { series: 'ledgermq_unprotected{cluster="c",node_id="a",replica_id="1",lacks="logins"}', values: '1+0x80' }
    alert_rule_test:
      - alertname: LedgerMQUnprotected
        eval_time: 15m
        exp_alerts:
          - exp_labels: { cluster: c, node_id: a, lacks: logins, severity: warning }
            exp_annotations:
              summary: 'Other machines reach the client port of a, which lacks logins'
              runbook_url: docs/operations/alerts.md#ledgermqunprotected
  - name: 'LedgerMQUnprotected does not'
    interval: 15s
    input_series:
      - { series: 'ledgermq_unprotected{cluster="c",node_id="a",replica_id="1",lacks="logins"}', values: '0+0x80' }
    alert_rule_test:
      - alertname: LedgerMQUnprotected
        eval_time: 15m
        exp_alerts: []
  - name: 'LedgerMQCertificateExpires fires'
    interval: 15s
    input_series:
      - { series: 'ledgermq_certificate_expiry_timestamp_seconds{cluster="c",node_id="a",replica_id="1"}', values: '864900+0x80' }
    alert_rule_test:
      - alertname: LedgerMQCertificateExpires
        eval_time: 15m
        exp_alerts:
          - exp_labels: { cluster: c, node_id: a, replica_id: 1, severity: warning }
            exp_annotations:
              summary: 'The TLS certificate of a/1 expires in 10d 0h 0m 0s'
              runbook_url: docs/operations/alerts.md#ledgermqcertificateexpires
  - name: 'LedgerMQCertificateExpires does not'
    interval: 15s
    input_series:
      - { series: 'ledgermq_certificate_expiry_timestamp_seconds{cluster="c",node_id="a",replica_id="1"}', values: '2592000+0x80' }
    alert_rule_test:
      - alertname: LedgerMQCertificateExpires
        eval_time: 15m
        exp_alerts: []
