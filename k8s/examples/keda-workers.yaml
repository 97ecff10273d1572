# Scales the Deployment `billing` by the backlog of its consumer group, with KEDA's Prometheus scaler. Apply it in the Deployment's
# namespace. docs/operations/kubernetes-operating.md#scale explains the numbers.
apiVersion: keda.sh/v1alpha1
kind: ScaledObject
metadata:
  name: billing
spec:
  scaleTargetRef: { name: billing }
  # One worker stays: brokers report the backlog of a group only after it has consumed the topic.
  minReplicaCount: 1
  # The topic's queues in all broker groups together. Further members would get no queue.
  maxReplicaCount: 8
  advanced:
    horizontalPodAutoscalerConfig:
      behavior:
        # Each change of the members moves queues, so workers leave slowly.
        scaleDown: { stabilizationWindowSeconds: 300 }
  triggers:
    - type: prometheus
      metadata:
        serverAddress: http://prometheus-operated.monitoring:9090
        # The leader of each broker group (node_id) reports its part. After a change of leader, two replicas may do so for a moment.
        # `namespace` is that of the brokers. The label `cluster` is not used, because it often names the Kubernetes cluster.
        # If your Prometheus sees several clusters of brokers in such a namespace, add a label that tells them apart.
        # Jobs that are postponed, or wait for a retry, a limit or the end of a pause, need no worker yet. In its first seconds, a leader
        # reports only the jobs in progress. A queue that has never run a job reports only those that could run.
        # Streams report only their lag.
        query: >-
          sum(max by (node_id) (
            ledgermq_job_queue_runnable_jobs{namespace="ledgermq", consumer_group="billing", topic="orders"}
            + on (node_id, replica_id) rocketmq_consumer_inflight_messages{namespace="ledgermq", consumer_group="billing", topic="orders"}
            or on (node_id) ledgermq_job_queue_runnable_jobs{namespace="ledgermq", consumer_group="billing", topic="orders"}
            or on (node_id) rocketmq_consumer_inflight_messages{namespace="ledgermq", consumer_group="billing", topic="orders"}
            or on (node_id) rocketmq_consumer_lag_messages{namespace="ledgermq", consumer_group="billing", topic="orders"}
          ))
        # Waiting messages for each worker.
        threshold: '1000'
        # No answer means that there is no leader, not that the backlog is empty.
        ignoreNullValues: 'false'
