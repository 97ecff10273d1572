# For development: one small group of one replica. Install it like `prod`: docs/operations/kubernetes.md#with-kustomize.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: ledgermq
resources:
  - ../../base
replicas:
  - { name: ledgermq-a, count: 1 }
configMapGenerator:
  - name: ledgermq-a
    behavior: merge
    literals:
      - LEDGERMQ_REPLICAS=1@ledgermq-a-0.ledgermq-a:7460
      - LEDGERMQ_SEGMENT_BYTES=64MiB
patches:
  # Development clusters (kind, minikube, k3s) usually have no CSI driver.
  - target: { kind: StatefulSet, name: ledgermq-a }
    patch: |
      - op: replace
        path: /spec/volumeClaimTemplates/0/spec/accessModes
        value: [ReadWriteOnce]
      - op: replace
        path: /spec/volumeClaimTemplates/0/spec/resources/requests/storage
        value: 2Gi
      - op: replace
        path: /spec/template/spec/containers/0/resources
        value: { requests: { cpu: 100m, memory: 256Mi }, limits: { memory: 512Mi } }
