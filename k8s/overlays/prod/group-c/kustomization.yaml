apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../../../base/group
nameSuffix: -c
labels:
  - pairs: { ledgermq.io/group: c }
    includeSelectors: true
configMapGenerator:
  - name: ledgermq
    behavior: merge
    literals:
      - LEDGERMQ_BROKER_NAME=c
      # The replicas that form the group. Do not change it later: the log has the members from then on.
      - LEDGERMQ_REPLICAS=1@ledgermq-c-0.ledgermq-c:7460,2@ledgermq-c-1.ledgermq-c:7460,3@ledgermq-c-2.ledgermq-c:7460
      # Brokers through which this group finds the cluster.
      - LEDGERMQ_SEEDS=ledgermq-a-0.ledgermq-a:7460,ledgermq-a-1.ledgermq-a:7460,ledgermq-a-2.ledgermq-a:7460
