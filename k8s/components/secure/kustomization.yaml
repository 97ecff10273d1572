# TLS on every port, a token for the metrics, and a signing key, for all broker groups of an overlay.
# The secrets are made by hand or by cert-manager: docs/operations/kubernetes.md#with-kustomize.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
namespace: ledgermq
configMapGenerator:
  - name: ledgermq-security
    literals:
      - LEDGERMQ_CLIENT_TLS=required
      - LEDGERMQ_PEER_TLS=required
      - LEDGERMQ_ADMIN_TLS=required
      - LEDGERMQ_TLS_CERT_FILE=/run/secrets/ledgermq/tls.crt
      - LEDGERMQ_TLS_KEY_FILE=/run/secrets/ledgermq/tls.key
      # For the brokers, and for the command line in the pods.
      - LEDGERMQ_CA_FILE=/run/secrets/ledgermq/ca.crt
      - LEDGERMQ_ADMIN_TOKEN_FILE=/run/secrets/ledgermq/metrics-token
      - LEDGERMQ_SIGNING_KEY_FILE=/run/secrets/ledgermq/signing-key
      # For the command line in the pods, which the preStop hook uses, too.
      - LEDGERMQ_ENDPOINT=wss://localhost:7460
patches:
  - path: statefulset.yaml
    target: { kind: StatefulSet }
  - target: { kind: Service, name: ledgermq, labelSelector: 'app.kubernetes.io/name=ledgermq,!ledgermq.io/group' }
    patch: |
      - { op: replace, path: /spec/ports/0/appProtocol, value: kubernetes.io/wss }
      - { op: replace, path: /spec/ports/1/appProtocol, value: https }
  - target: { kind: Service, labelSelector: 'ledgermq.io/group,app.kubernetes.io/component!=remoting' }
    patch: |
      - { op: replace, path: /spec/ports/0/appProtocol, value: kubernetes.io/wss }
      - { op: replace, path: /spec/ports/3/appProtocol, value: https }
      - { op: replace, path: /spec/ports/4/appProtocol, value: https }
