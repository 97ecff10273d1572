apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../../../base/group
nameSuffix: -b
labels:
  - pairs: { ledgermq.io/group: b }
    includeSelectors: true
configMapGenerator:
  - name: ledgermq
    behavior: merge
    literals:
      - LEDGERMQ_BROKER_NAME=b
      # The replicas that form the group. Do not change it later: the log has the members from then on.
      - LEDGERMQ_REPLICAS=1@ledgermq-b-0.ledgermq-b:7460,2@ledgermq-b-1.ledgermq-b:7460,3@ledgermq-b-2.ledgermq-b:7460
      # Brokers through which this group finds the cluster.
      - LEDGERMQ_SEEDS=ledgermq-a-0.ledgermq-a:7460,ledgermq-a-1.ledgermq-a:7460,ledgermq-a-2.ledgermq-a:7460
