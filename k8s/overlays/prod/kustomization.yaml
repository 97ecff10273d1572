# Three broker groups of three replicas; each group's replicas on different machines and spread over the zones.
# For a further group, and for the two secrets, see docs/operations/kubernetes.md#with-kustomize.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: ledgermq
resources:
  - ../../base
  - group-b
  - group-c
patches:
  - path: production.yaml
    target: { kind: StatefulSet }
