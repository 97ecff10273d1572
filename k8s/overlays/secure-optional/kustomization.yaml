# Between `prod` and `secure`: clients with and without TLS and logins work. docs/operations/kubernetes.md#with-kustomize.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: ledgermq
resources:
  - ../secure
configMapGenerator:
  - name: ledgermq-security
    behavior: merge
    literals:
      - LEDGERMQ_CLIENT_ACCESS=observe
      - LEDGERMQ_CLIENT_TLS=optional
      - LEDGERMQ_PEER_TLS=optional
      - LEDGERMQ_ADMIN_TLS=optional
