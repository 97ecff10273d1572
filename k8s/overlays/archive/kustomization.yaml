# The cluster of `prod` with a backup: docs/operations/kubernetes.md#with-kustomize.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../prod
components:
  - ../../components/archive
patches:
  # Your bucket. For another server than AWS, add LEDGERMQ_ARCHIVE_ENDPOINT. Change the cluster id only for a restore.
  - target: { kind: ConfigMap, labelSelector: ledgermq.io/group }
    patch: |
      - { op: add, path: /data/LEDGERMQ_ARCHIVE_URL, value: 's3://backups/ledgermq' }
      - { op: add, path: /data/LEDGERMQ_ARCHIVE_REGION, value: eu-central-1 }
      - { op: add, path: /data/LEDGERMQ_CLUSTER_ID, value: ledgermq }
  # The port of the store. Without this rule, the brokers cannot reach it.
  - target: { kind: NetworkPolicy }
    patch: |
      - { op: add, path: /spec/egress/-, value: { ports: [{ protocol: TCP, port: 443 }] } }
