# No logins: every client that reaches a broker can read, send and delete.
# docs/operations/kubernetes-operating.md#secure-it-with-kustomize
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - target: { kind: ConfigMap, labelSelector: ledgermq.io/group }
    patch: |
      - { op: replace, path: /data/LEDGERMQ_CLIENT_ACCESS, value: open }
      - { op: remove, path: /data/LEDGERMQ_ADMIN_PASSWORD_FILE }
      - { op: remove, path: /data/LEDGERMQ_USER }
      - { op: remove, path: /data/LEDGERMQ_PASSWORD_FILE }
  - target: { kind: StatefulSet }
    patch: |
      apiVersion: apps/v1
      kind: StatefulSet
      metadata: { name: any }
      spec:
        template:
          spec:
            containers:
              - { name: broker, volumeMounts: [{ mountPath: /run/secrets/ledgermq-admin, $patch: delete }] }
            volumes:
              - { name: admin-login, $patch: delete }
