# The cluster of `prod` with TLS on every port: docs/operations/kubernetes.md#with-kustomize.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../prod
components:
  - ../../components/secure
