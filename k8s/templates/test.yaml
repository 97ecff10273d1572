{{- $name := include "ledgermq.name" . }}
# `helm test`: sends a message through the client service and consumes it, with a topic and a consumer group that it deletes again.
apiVersion: v1
kind: Pod
metadata:
  name: {{ $name }}-test
  namespace: {{ quote $.Release.Namespace }}
  labels: {{ include "ledgermq.podLabels" (list . (printf "%s\napp.kubernetes.io/component: test" (include "ledgermq.labels" .))) }}
  annotations: { helm.sh/hook: test }
spec:
  {{- include "ledgermq.pod" . | nindent 2 }}
  restartPolicy: Never
  containers:
    - name: test
      {{- include "ledgermq.image" . | nindent 6 }}
      command: [sh, -ec]
      args:
        - |
          name=helm-test-$(date +%s)
          ledgermq topic create "$name" --queues 1
          trap 'ledgermq group delete "$name" || true; ledgermq topic delete "$name"' EXIT
          ledgermq send "$name" --body "hello from $name"
          ledgermq consume "$name" --group "$name" --from first --max 1 --timeout 120 | grep -F "hello from $name"
  {{- include "ledgermq.asAdmin" . | trimPrefix "\n" | nindent 2 }}
