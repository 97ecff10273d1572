- op: add
  path: /spec/template/spec/containers/0/envFrom/-
  value: { configMapRef: { name: ledgermq-security } }
# The kubelet does not check certificates.
- { op: add, path: /spec/template/spec/containers/0/startupProbe/httpGet/scheme, value: HTTPS }
- { op: add, path: /spec/template/spec/containers/0/readinessProbe/httpGet/scheme, value: HTTPS }
- { op: add, path: /spec/template/spec/containers/0/livenessProbe/httpGet/scheme, value: HTTPS }
# No subPath: files below one are not updated when a certificate is renewed.
- op: add
  path: /spec/template/spec/containers/0/volumeMounts/-
  value: { name: secrets, mountPath: /run/secrets/ledgermq, readOnly: true }
- op: add
  path: /spec/template/spec/volumes/-
  value:
    name: secrets
    projected:
      # For the group of the broker's user (fsGroup).
      defaultMode: 0440
      sources:
        - secret: { name: ledgermq-tls }
        - secret: { name: ledgermq-metrics, items: [{ key: token, path: metrics-token }] }
        - secret: { name: ledgermq-signing, items: [{ key: key, path: signing-key }] }
