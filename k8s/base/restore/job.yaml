# A Job, and not an init container of the brokers: a volume that was replaced must copy from its leader, never from the archive.
apiVersion: batch/v1
kind: Job
metadata:
  name: ledgermq-restore
  labels: { app.kubernetes.io/name: ledgermq, app.kubernetes.io/component: restore }
spec:
  # Each attempt continues the previous one.
  backoffLimit: 2
  template:
    metadata:
      labels: { app.kubernetes.io/name: ledgermq, app.kubernetes.io/component: restore }
    spec:
      serviceAccountName: ledgermq
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext: {}
      restartPolicy: Never
      containers:
        - name: restore
          image: ledgermq
          command: [ledgermq, archive, restore, --replica-id=1]
          env:
            - name: LEDGERMQ_PEER_SECRET
              valueFrom: { secretKeyRef: { name: ledgermq-peers, key: secret } }
          envFrom:
            - configMapRef: { name: ledgermq }
          resources: {}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: tmp, mountPath: /tmp }
            - { name: admin-login, mountPath: /run/secrets/ledgermq-admin, readOnly: true }
            - { name: archive, mountPath: /run/secrets/ledgermq-archive, readOnly: true }
      volumes:
        - { name: data, persistentVolumeClaim: { claimName: data-ledgermq } }
        - { name: tmp, emptyDir: { sizeLimit: 64Mi } }
        - { name: admin-login, secret: { secretName: ledgermq-admin, defaultMode: 288 } }
        - { name: archive, secret: { secretName: ledgermq-archive, defaultMode: 288 } }
