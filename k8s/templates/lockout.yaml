{{- /* Refuses what would lock the clients of a running release out, unless its owner has asked for that. */}}
{{- $name := include "ledgermq.name" . }}
{{- $isChosen := (.Values.settings).clientAccess }}
{{- $requiresTls := and .Values.security.enabled (not .Values.security.optional) }}

{{- define "ledgermq.choices" }}
  to secure it:     --set settings.clientAccess=observe
                    This locks no client out. Create users, give clients their logins, and then set it to enforce.
  to keep it open:  --set settings.clientAccess=open
                    Every client that reaches a broker can read, send and delete.
Keep the choice in your values. The steps are in docs/operations/kubernetes-operating.md#secure-a-running-cluster
{{- end }}

{{- /* No earlier chart had open releases that require TLS. */}}
{{- if not (or $isChosen $requiresTls (include "ledgermq.seesCluster" .)) }}
  {{- $cause := "settings.clientAccess must be written: without access to Kubernetes, the chart cannot see whether clients use this release without a login." }}
  {{- $closed := "For a new release, or one that requires logins:\n                    --set settings.clientAccess=enforce" }}
  {{- fail (printf "%s\n\n%s\nFor an open release:%s\n" $cause $closed (include "ledgermq.choices" .)) }}
{{- end }}

{{- range $group := .Values.groups }}
  {{- $set := printf "%s-%s" $name $group }}
  {{- $isOpen := false }}
  {{- $lacksTls := false }}
  {{- with lookup "apps/v1" "StatefulSet" $.Release.Namespace $set }}
    {{- /* The settings are where ledgermq.env has put them. */}}
    {{- $broker := first .spec.template.spec.containers }}
    {{- $running := dict }}
    {{- with dig "configMapRef" "name" "" (first ($broker.envFrom | default list) | default dict) }}
      {{- $running = lookup "v1" "ConfigMap" $.Release.Namespace . | dig "data" dict }}
    {{- end }}
    {{- range $broker.env }}{{ $_ := set $running .name .value }}{{ end }}
    {{- $isOpen = ne (get $running "LEDGERMQ_CLIENT_ACCESS") "enforce" }}
    {{- $lacksTls = not (get $running "LEDGERMQ_CLIENT_TLS") }}
  {{- else }}
    {{- /* Volumes and secrets outlast their StatefulSet, and also `helm uninstall`. */}}
    {{- $hasRun := lookup "v1" "PersistentVolumeClaim" $.Release.Namespace (printf "data-%s-0" $set) }}
    {{- $hadAdmin := lookup "v1" "Secret" $.Release.Namespace (printf "%s-admin" $name) }}
    {{- /* In the chart of 0.7.0, security.optional made logins optional, too. */}}
    {{- $isOpen = and $hasRun (or (not $hadAdmin) $.Values.security.optional) }}
  {{- end }}

  {{- if and $isOpen (not $isChosen) }}
    {{- $cause := "nothing was changed, because this release admits clients without a login, and the chart's default would lock them out." }}
    {{- fail (printf "%s Repeat the command with one of these:\n%s\n" $cause (include "ledgermq.choices" $)) }}
  {{- else if and $lacksTls $requiresTls }}
    {{- $cause := "nothing was changed, because this release runs without TLS, so its clients and replicas could not reach a pod that requires it." }}
    {{- fail (printf "%s First upgrade with security.optional=true: see docs/operations/kubernetes.md#turn-tls-on" $cause) }}
  {{- end }}
{{- end }}
