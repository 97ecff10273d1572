# A backup of all broker groups of an overlay, which must name the bucket as overlays/archive does. The secret is made by hand:
# docs/operations/kubernetes.md#with-kustomize.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - target: { kind: ConfigMap, labelSelector: ledgermq.io/group }
    patch: |
      - { op: add, path: /data/LEDGERMQ_ARCHIVE_KEY_FILE, value: /run/secrets/ledgermq-archive/key }
      - { op: add, path: /data/LEDGERMQ_ARCHIVE_CREDENTIALS, value: 'file:/run/secrets/ledgermq-archive/credentials' }
  # The mode 0440 is for the group of the broker's user. No subPath: files below one are not updated when the credentials change.
  - target: { kind: StatefulSet }
    patch: |
      - op: add
        path: /spec/template/spec/containers/0/volumeMounts/-
        value: { name: archive, mountPath: /run/secrets/ledgermq-archive, readOnly: true }
      - op: add
        path: /spec/template/spec/volumes/-
        value: { name: archive, secret: { secretName: ledgermq-archive, defaultMode: 288 } }
