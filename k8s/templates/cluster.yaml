{{- $name := include "ledgermq.name" . }}
{{- $labels := include "ledgermq.labels" . | fromYaml | toJson }}
{{- $brokers := include "ledgermq.brokers" . | fromYaml | toJson }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name | quote }}
  namespace: {{ quote $.Release.Namespace }}
  labels: {{ $labels }}
  {{- with .Values.serviceAccountAnnotations }}
  annotations: {{ toJson . }}
  {{- end }}
automountServiceAccountToken: false
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name | quote }}
  namespace: {{ quote $.Release.Namespace }}
  labels: {{ $labels }}
  {{- with .Values.service.annotations }}
  annotations: {{ toJson . }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  {{- /* The network policy may see only the address of the balancer or of a node. */}}
  {{- with and (eq .Values.service.type "LoadBalancer") .Values.networkPolicy.clientNetworks }}
  loadBalancerSourceRanges: {{ toJson . }}
  {{- end }}
  {{- with and (ne .Values.service.type "ClusterIP") .Values.service.externalTrafficPolicy }}
  externalTrafficPolicy: {{ . }}
  {{- end }}
  selector: {{ $brokers }}
  ports:
    - name: client
      port: 7460
      targetPort: client
      appProtocol: {{ include "ledgermq.clientProtocol" . }}
      {{- with .Values.service.nodePort }}
      nodePort: {{ . }}
      {{- end }}
    - { name: rocketmq, port: 7464, targetPort: rocketmq, appProtocol: {{ include "ledgermq.grpcProtocol" . }} }
    - { name: remoting, port: 7463, targetPort: remoting, appProtocol: tcp }
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-discovery
  namespace: {{ quote $.Release.Namespace }}
  labels: {{ $labels }}
spec:
  publishNotReadyAddresses: true
  selector: {{ $brokers }}
  ports:
    - { name: gossip, port: 7461, targetPort: gossip, protocol: UDP, appProtocol: udp }
{{- if .Values.ingress.enabled }}
{{- with .Values.ingress }}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: {{ $name | quote }}
  namespace: {{ quote $.Release.Namespace }}
  labels: {{ $labels }}
  {{- with .annotations }}
  annotations: {{ toJson . }}
  {{- end }}
spec:
  {{- with .className }}
  ingressClassName: {{ quote . }}
  {{- end }}
  {{- $host := required "ingress.host: give the name under which clients reach the ingress, such as mq.example.com" .host }}
  {{- with .tlsSecret }}
  tls:
    - { hosts: [{{ quote $host }}], secretName: {{ quote . }} }
  {{- end }}
  rules:
    - host: {{ quote $host }}
      http:
        paths:
          - path: {{ quote .path }}
            pathType: Prefix
            backend: { service: { name: {{ $name | quote }}, port: { name: client } } }
{{- end }}
{{- end }}
{{- if .Values.networkPolicy.enabled }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $name | quote }}
  namespace: {{ quote $.Release.Namespace }}
  labels: {{ $labels }}
spec:
  podSelector:
    matchLabels: {{ $brokers }}
  policyTypes: [Ingress, Egress]
  # Ports are numbers, because OpenShift's network plug-in reads a name as all ports.
  ingress:
    - ports:
        - { protocol: TCP, port: 7460 } # client
        - { protocol: TCP, port: 7464 } # rocketmq
        - { protocol: TCP, port: 7463 } # remoting
      {{- /* A rule without `from` admits every address. */}}
      {{- if or .Values.networkPolicy.clientNetworks (eq .Values.service.type "ClusterIP") }}
      from:
        - namespaceSelector: {}
        {{- range .Values.networkPolicy.clientNetworks }}
        - ipBlock: { cidr: {{ quote . }} }
        {{- end }}
      {{- end }}
    - from:
        - podSelector:
            matchLabels: {{ $brokers }}
      ports:
        - { protocol: TCP, port: 7461 } # peers
        - { protocol: UDP, port: 7461 } # gossip
    - from:
        - podSelector: {}
        - namespaceSelector:
            matchLabels: { kubernetes.io/metadata.name: {{ quote .Values.monitoring.namespace }} }
      ports:
        - { protocol: TCP, port: 7462 } # admin
  egress:
    - to:
        - podSelector:
            matchLabels: {{ $brokers }}
      ports:
        - { protocol: TCP, port: 7460 } # client
        - { protocol: TCP, port: 7461 } # peers
        - { protocol: UDP, port: 7461 } # gossip
        {{- if include "ledgermq.otherSite" . }}
        - { protocol: TCP, port: 7462 } # admin, for `ledgermq standby` in a broker's pod
        {{- end }}
    - ports:
        - { protocol: UDP, port: 53 }
        - { protocol: TCP, port: 53 }
    # OpenShift's name servers listen on 5353, and a policy applies after their service has translated port 53.
    - to:
        - namespaceSelector:
            matchLabels: { kubernetes.io/metadata.name: openshift-dns }
      ports:
        - { protocol: UDP, port: 5353 }
        - { protocol: TCP, port: 5353 }
    {{- with and .Values.archive.url .Values.archive }}
    {{- if eq .credentials "instance" }}
    - to:
        - ipBlock: { cidr: {{ include "ledgermq.metadataAddress" $ }}/32 }
      ports:
        - { protocol: TCP, port: 80 }
    {{- end }}
    - ports:
        - { protocol: TCP, port: {{ include "ledgermq.storePort" $ }} }
      {{- with .networks }}
      to:
        {{- range . }}
        - ipBlock: { cidr: {{ quote . }} }
        {{- end }}
      {{- end }}
    {{- end }}
    {{- range $.Values.extra.egress }}
    - {{ toJson . }}
    {{- end }}
{{- end }}
