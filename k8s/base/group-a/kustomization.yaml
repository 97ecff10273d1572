apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../group
nameSuffix: -a
labels:
  - pairs: { ledgermq.io/group: a }
    includeSelectors: true
configMapGenerator:
  - name: ledgermq
    behavior: merge
    literals:
      - LEDGERMQ_BROKER_NAME=a
      # The replicas that form the group. Do not change it later: the log has the members from then on.
      - LEDGERMQ_REPLICAS=1@ledgermq-a-0.ledgermq-a:7460,2@ledgermq-a-1.ledgermq-a:7460,3@ledgermq-a-2.ledgermq-a:7460
