{{- if and .Values.definitions (not .Values.restore.enabled) }}
{{- $labels := include "ledgermq.labels" . }}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "ledgermq.name" . }}-definitions
  namespace: {{ quote .Release.Namespace }}
  labels: {{ fromYaml $labels | toJson }}
  annotations: { helm.sh/hook: 'post-install,post-upgrade', helm.sh/hook-delete-policy: 'before-hook-creation,hook-succeeded' }
spec:
  # `kubectl apply` knows no hooks, and cannot change an existing Job.
  ttlSecondsAfterFinished: 600
  backoffLimit: 0
  activeDeadlineSeconds: 900
  template:
    metadata:
      labels: {{ include "ledgermq.podLabels" (list . (printf "%s\napp.kubernetes.io/component: definitions" $labels)) }}
      annotations: {{ .Values.podAnnotations | default dict | toJson }}
    spec:
      {{- include "ledgermq.pod" . | nindent 6 }}
      restartPolicy: Never
      containers:
        - name: definitions
          {{- include "ledgermq.image" . | nindent 10 }}
          command: [sh, -c]
          args:
            # A new topic gets queues only in the broker groups that are known, so all must be. Exit code 2 means a wrong definition.
            - |
              while :; do
                for group in {{ join " " .Values.groups }}; do
                  ledgermq raft status --group "$group" > /dev/null || { sleep 3; continue 2; }
                done
                printf %s "$1" | ledgermq definitions apply -
                status=$?
                case $status in 0 | 2) exit $status ;; esac
                sleep 3
              done
            - definitions
            # Kubernetes would expand $(NAME), and reads $$ as $.
            - {{ toJson .Values.definitions | replace "$" "$$" | quote }}
      {{- include "ledgermq.asAdmin" . | trimPrefix "\n" | nindent 6 }}
{{- end }}
