{{- $name := include "ledgermq.name" . }}
{{- range $group := .Values.groups }}
{{- $set := printf "%s-%s" $name $group }}
{{- $groupLabel := printf "ledgermq.io/group: %q" $group }}
{{- $labels := printf "%s\n%s" (include "ledgermq.labels" $) $groupLabel | fromYaml | toJson }}
{{- $pods := printf "%s\n%s" (include "ledgermq.brokers" $) $groupLabel | fromYaml | toJson }}
{{- $settings := include "ledgermq.settings" (list $ $group) | fromYaml }}
{{- $secure := $.Values.security.enabled }}
{{- $scheme := ternary ", scheme: HTTPS" "" $secure }}
---
# The settings with which the group was installed. Upgrades read the founders from it, and leave it as it is.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $set }}
  namespace: {{ quote $.Release.Namespace }}
  labels: {{ $labels }}
data:
  {{- lookup "v1" "ConfigMap" $.Release.Namespace $set | dig "data" $settings | toYaml | nindent 2 }}
{{- if $.Values.extra.envFrom }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "ledgermq.settingsName" (list $ $group) }}
  namespace: {{ quote $.Release.Namespace }}
  labels: {{ $labels }}
  # A hook is not part of the release, so the next upgrade leaves it to the pods that still use it.
  annotations: { helm.sh/hook: 'pre-install,pre-upgrade,pre-rollback' }
data:
  {{- toYaml $settings | nindent 2 }}
{{- end }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $set }}
  namespace: {{ quote $.Release.Namespace }}
  labels: {{ $labels }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{ $pods }}
  ports:
    - { name: client, port: 7460, targetPort: client, appProtocol: {{ include "ledgermq.clientProtocol" $ }} }
    - { name: peers, port: 7461, targetPort: peers, appProtocol: tcp }
    - { name: gossip, port: 7461, targetPort: gossip, protocol: UDP, appProtocol: udp }
    - { name: admin, port: 7462, targetPort: admin, appProtocol: {{ ternary "https" "http" $secure }} }
    - { name: rocketmq, port: 7464, targetPort: rocketmq, appProtocol: {{ include "ledgermq.grpcProtocol" $ }} }
    - { name: remoting, port: 7463, targetPort: remoting, appProtocol: tcp }
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-remoting-{{ $group }}
  namespace: {{ quote $.Release.Namespace }}
  labels: {{ set (fromJson $labels) "app.kubernetes.io/component" "remoting" | toJson }}
spec:
  selector: {{ $pods }}
  ports:
    - { name: remoting, port: 7463, targetPort: remoting, appProtocol: tcp }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $set }}
  namespace: {{ quote $.Release.Namespace }}
  labels: {{ $labels }}
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: IfHealthyBudget
  selector:
    matchLabels: {{ $pods }}
{{- if not $.Values.restore.enabled }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $set }}
  namespace: {{ quote $.Release.Namespace }}
  labels: {{ $pods }}
  annotations: { ledgermq.io/chart: {{ quote $.Chart.Name }} }
spec:
  serviceName: {{ $set }}
  replicas: {{ $.Values.replicas }}
  podManagementPolicy: Parallel
  updateStrategy: { type: RollingUpdate }
  minReadySeconds: 5
  persistentVolumeClaimRetentionPolicy: { whenDeleted: Retain, whenScaled: Retain }
  selector:
    matchLabels: {{ $pods }}
  template:
    metadata:
      labels: {{ include "ledgermq.podLabels" (list $ $pods) }}
      annotations: {{ $.Values.podAnnotations | default dict | toJson }}
    spec:
      {{- include "ledgermq.pod" $ | nindent 6 }}
      terminationGracePeriodSeconds: 90
      {{- $otherNode := printf "{ topologyKey: kubernetes.io/hostname, labelSelector: { matchLabels: %s } }" $pods }}
      affinity:
        podAntiAffinity:
          {{- if eq $.Values.placement.nodes "required" }}
          requiredDuringSchedulingIgnoredDuringExecution:
            - {{ $otherNode }}
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution:
            - { weight: 100, podAffinityTerm: {{ $otherNode }} }
          {{- end }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: {{ eq $.Values.placement.zones "required" | ternary "DoNotSchedule" "ScheduleAnyway" }}
          nodeTaintsPolicy: Honor
          labelSelector:
            matchLabels: {{ $pods }}
      containers:
        - name: broker
          {{- include "ledgermq.image" $ | nindent 10 }}
          command: [sh, -c]
          args:
            - |
              id=$((${POD_NAME##*-} + 1))
              set=${POD_NAME%-*}
              case ",$LEDGERMQ_REPLICAS" in
                *",$id@"*) ;;
                *) LEDGERMQ_REPLICAS="$LEDGERMQ_REPLICAS,$id@$POD_NAME.$set:$LEDGERMQ_PORT" ;;
              esac
              cluster=${set%-"$LEDGERMQ_BROKER_NAME"}
              services=$cluster-remoting-{group}.$POD_NAMESPACE.svc:7463
              [ "$cluster" = "$set" ] || export LEDGERMQ_REMOTING_ADDRESSES="${LEDGERMQ_REMOTING_ADDRESSES-$services}"
              exec ledgermq broker --replica-id "$id" --replicas "$LEDGERMQ_REPLICAS" --advertised-host "$POD_NAME.$set.$POD_NAMESPACE.svc"
          env:
            - name: POD_NAME
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: POD_NAMESPACE
              valueFrom: { fieldRef: { fieldPath: metadata.namespace } }
            - name: LEDGERMQ_MACHINE
              valueFrom: { fieldRef: { fieldPath: spec.nodeName } }
            - name: LEDGERMQ_ZONE
              valueFrom: { fieldRef: { fieldPath: "metadata.labels['topology.kubernetes.io/zone']" } }
            - name: LEDGERMQ_ADVERTISED_IP
              valueFrom: { fieldRef: { fieldPath: status.podIP } }
            - name: LEDGERMQ_PEER_SECRET
              valueFrom: { secretKeyRef: { name: {{ $name }}-peers, key: secret } }
            - name: LEDGERMQ_PEER_SECRET_ALSO
              valueFrom: { secretKeyRef: { name: {{ $name }}-peers, key: also, optional: true } }
          {{- include "ledgermq.env" (list $ $group) | trimPrefix "\n" | nindent 10 }}
          ports:
            - { name: client, containerPort: 7460 }
            - { name: peers, containerPort: 7461 }
            - { name: gossip, containerPort: 7461, protocol: UDP }
            - { name: admin, containerPort: 7462 }
            - { name: rocketmq, containerPort: 7464 }
            - { name: remoting, containerPort: 7463 }
          startupProbe:
            httpGet: { path: /startupz, port: admin{{ $scheme }} }
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 1800
          readinessProbe:
            httpGet: { path: /readyz, port: admin{{ $scheme }} }
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 2
          livenessProbe:
            httpGet: { path: /livez, port: admin{{ $scheme }} }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          lifecycle:
            preStop:
              exec:
                command:
                  - sh
                  - -c
                  - ledgermq raft transfer --group "$LEDGERMQ_BROKER_NAME" --from "$((${POD_NAME##*-} + 1))" --timeout 15; sleep 5
          resources: {{ $.Values.resources | default dict | toJson }}
          {{- include "ledgermq.containerSecurity" $ | nindent 10 }}
          volumeMounts:
            {{- include "ledgermq.mounts" $ | nindent 12 }}
      volumes:
        {{- include "ledgermq.volumes" $ | nindent 8 }}
  volumeClaimTemplates:
    - metadata:
        name: data
        labels: { {{ $groupLabel }} }
      spec:
        {{- include "ledgermq.claim" $ | nindent 8 }}
{{- end }}
{{- end }}
