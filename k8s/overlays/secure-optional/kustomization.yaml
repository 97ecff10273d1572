# Between an open cluster and `secure`: clients need neither TLS nor a login. For a cluster with logins, use `tls-optional`.
# docs/operations/kubernetes-operating.md#secure-it-with-kustomize
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../tls-optional
components:
  - ../../components/observe
