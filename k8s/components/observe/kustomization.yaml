# The step from an open cluster to logins: the brokers only log what they would refuse.
# docs/operations/kubernetes-operating.md#secure-it-with-kustomize
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - target: { kind: ConfigMap, labelSelector: ledgermq.io/group }
    patch: |
      - { op: replace, path: /data/LEDGERMQ_CLIENT_ACCESS, value: observe }
