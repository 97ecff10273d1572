# Between `prod` and `secure`: clients log in, with or without TLS. docs/operations/kubernetes.md#create-the-secrets-by-hand.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: ledgermq
resources:
  - ../secure
configMapGenerator:
  - name: ledgermq-security
    behavior: merge
    literals:
      - LEDGERMQ_CLIENT_TLS=optional
      - LEDGERMQ_PEER_TLS=optional
      - LEDGERMQ_ADMIN_TLS=optional
