{{- $name := include "ledgermq.name" . }}
{{- if .Values.monitoring.enabled }}
{{- $own := include "ledgermq.labels" . | fromYaml }}
{{- $labels := merge (dict) $own .Values.monitoring.labels | toJson }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ $name | quote }}
  namespace: {{ quote $.Release.Namespace }}
  labels: {{ $labels }}
spec:
  jobLabel: app.kubernetes.io/name
  selector:
    matchLabels: {{ toJson $own }}
  endpoints:
    - port: admin
      path: /metrics
      interval: 15s
      scrapeTimeout: 10s
      {{- if .Values.security.enabled }}
      scheme: https
      authorization: { credentials: { name: {{ $name }}-metrics, key: token } }
      tlsConfig:
        serverName: {{ $name }}.{{ .Release.Namespace }}
        ca: { secret: { name: {{ $name }}-tls, key: ca.crt } }
      {{- end }}
{{- if .Values.monitoring.rules }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ $name | quote }}
  namespace: {{ quote $.Release.Namespace }}
  labels: {{ $labels }}
spec:
  {{- $rules := .Files.Get "monitoring/rules.yaml" | fromYaml }}
  {{- with .Values.monitoring.runbookPrefix }}
  {{- $prefix := trimSuffix "/" . }}
  {{- range $rules.groups }}
  {{- range .rules }}
  {{- with .annotations }}{{ $_ := set . "runbook_url" (print $prefix "/" .runbook_url) }}{{ end }}
  {{- end }}
  {{- end }}
  {{- end }}
  {{- toYaml $rules | nindent 2 }}
{{- end }}
{{- if .Values.monitoring.dashboards }}
{{- range $path, $_ := .Files.Glob "monitoring/dashboards/*.json" }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-dashboard-{{ base $path | trimPrefix "ledgermq-" | trimSuffix ".json" }}
  namespace: {{ quote $.Release.Namespace }}
  labels: {{ merge (dict "grafana_dashboard" "1") $own | toJson }}
data:
  {{ base $path }}: {{ $.Files.Get $path | toJson }}
{{- end }}
{{- end }}
{{- end }}
