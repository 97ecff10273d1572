{{- $name := include "ledgermq.name" . }}
# `helm test`: sends a message through the client service and consumes it, with a topic and a consumer group that it deletes again.
# A standby accepts no clients, so there it checks that all replicas follow.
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
          {{- if include "ledgermq.otherSite" . }}
          # A pod is ready a little before it has caught up, and before the name servers know its address.
          for attempt in $(seq 20); do
            states=$({{ include "ledgermq.siteState" . }})
            echo "$states" | grep -qE ': (behind|unknown)$' || break
            sleep 3
          done
          echo "$states"
          echo "$states" | grep -qv ': following$' || exit 0
          if echo "$states" | grep -qE ': (following|behind|superseded)$'; then
            echo 'This site neither serves nor follows with all its replicas. `ledgermq standby status` in one of their pods says what to do.'
            exit 1
          fi
          {{- end }}
          name=helm-test-$(date +%s)
          ledgermq topic create "$name" --queues 1
          trap 'ledgermq group delete "$name" || true; ledgermq topic delete "$name"' EXIT
          ledgermq send "$name" --body "hello from $name"
          ledgermq consume "$name" --group "$name" --from first --max 1 --timeout 120 | grep -F "hello from $name"
  {{- include "ledgermq.asAdmin" . | trimPrefix "\n" | nindent 2 }}
