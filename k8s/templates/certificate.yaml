{{- $name := include "ledgermq.name" . }}
{{- with and .Values.security.enabled .Values.security.certificate.issuerRef $.Values.security.certificate }}
{{- $service := printf "%s.%s" $name $.Release.Namespace }}
{{- $names := list $name $service (printf "%s.svc" $service) (printf "%s.svc.%s" $service .clusterDomain) "localhost" }}
{{- range $group := $.Values.groups }}
  {{- $replicas := printf "*.%s-%s.%s.svc" $name $group $.Release.Namespace }}
  {{- $names = concat $names (list $replicas (printf "%s.%s" $replicas $.Values.security.certificate.clusterDomain)) }}
  {{- $names = append $names (printf "%s-remoting-%s.%s.svc" $name $group $.Release.Namespace) }}
{{- end }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name | quote }}
  namespace: {{ quote $.Release.Namespace }}
  labels:
    {{- include "ledgermq.labels" $ | nindent 4 }}
spec:
  secretName: {{ $name }}-tls
  privateKey: { algorithm: ECDSA, size: 256, rotationPolicy: Always }
  usages: [digital signature]
  dnsNames: {{ concat $names .dnsNames | toJson }}
  issuerRef: {{ toJson .issuerRef }}
{{- end }}
