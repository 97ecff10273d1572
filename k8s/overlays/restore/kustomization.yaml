# A Job for each broker group in place of its brokers. It restores the volume of the first pod: docs/operations/kubernetes.md#with-kustomize.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: ledgermq
resources:
  - ../archive
  - group-a
  - group-b
  - group-c
patches:
  # Options of `ledgermq archive restore`, such as ['--time=2026-05-01T14:29:59Z'].
  - target: { kind: Job }
    patch: |
      - { op: add, path: /spec/template/spec/containers/0/args, value: [] }
  # Leaves the StatefulSets out of the result.
  - target: { kind: StatefulSet }
    patch: |
      - { op: add, path: /metadata/annotations, value: { config.kubernetes.io/local-config: 'true' } }
# Jobs and claims get what your overlay has given to the brokers.
replacements:
  - source: { kind: StatefulSet, name: ledgermq-a, fieldPath: spec.volumeClaimTemplates.0.spec }
    targets: [{ select: { kind: PersistentVolumeClaim }, fieldPaths: [spec] }]
  - source: { kind: StatefulSet, name: ledgermq-a, fieldPath: spec.template.spec.containers.0.image }
    targets: [{ select: { kind: Job }, fieldPaths: [spec.template.spec.containers.0.image] }]
  - source: { kind: StatefulSet, name: ledgermq-a, fieldPath: spec.template.spec.containers.0.resources }
    targets: [{ select: { kind: Job }, fieldPaths: [spec.template.spec.containers.0.resources] }]
  - source: { kind: StatefulSet, name: ledgermq-a, fieldPath: spec.template.spec.securityContext }
    targets: [{ select: { kind: Job }, fieldPaths: [spec.template.spec.securityContext] }]
