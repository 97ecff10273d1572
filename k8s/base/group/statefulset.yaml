# A broker group: the replicas of one CommitLog. Its name is that of its headless service, and a replica's id is its pod's ordinal + 1.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: ledgermq
  labels: { app.kubernetes.io/name: ledgermq, app.kubernetes.io/component: broker }
spec:
  serviceName: ledgermq
  replicas: 3
  # All replicas must meet to form the group, so they start together.
  podManagementPolicy: Parallel
  # One pod at a time, from the last; the next one stops when the previous one is ready, and so in sync.
  updateStrategy: { type: RollingUpdate }
  # Long enough for the service and for clients to see the replica before the next one stops.
  minReadySeconds: 5
  # Volumes stay after a scale-down, until an operator deletes them (docs/operations/kubernetes-operating.md#scale).
  persistentVolumeClaimRetentionPolicy: { whenDeleted: Retain, whenScaled: Retain }
  selector:
    matchLabels: { app.kubernetes.io/name: ledgermq, app.kubernetes.io/component: broker }
  template:
    metadata:
      labels: { app.kubernetes.io/name: ledgermq, app.kubernetes.io/component: broker }
    spec:
      serviceAccountName: ledgermq
      automountServiceAccountToken: false
      # preStop takes 20 s at most, the drain 10 s (drainTimeoutMs), classic clients 35 s (remotingLingerMs); the rest is for closing files.
      terminationGracePeriodSeconds: 90
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        # Otherwise each start changes the owner of every file on the volume.
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      # Otherwise the Service ledgermq would set LEDGERMQ_PORT=tcp://… in every pod, which is a setting here.
      enableServiceLinks: false
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: { app.kubernetes.io/name: ledgermq, app.kubernetes.io/component: broker }
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          # Ignores a zone whose nodes are all tainted. Otherwise its replicas could not be replaced in other zones.
          nodeTaintsPolicy: Honor
          labelSelector:
            matchLabels: { app.kubernetes.io/name: ledgermq, app.kubernetes.io/component: broker }
      containers:
        - name: broker
          image: ledgermq:0.9.0
          command: [sh, -c]
          # LEDGERMQ_REPLICAS names the replicas that form the group. A pod with a higher ordinal also names itself. It waits to be added
          # (`raft add`), and running pods need no restart for that. Clients in other namespaces need the longer name.
          # Classic clients get the services of remoting-service.yaml, if the set's name ends with that of its group.
          # exec: the broker itself gets SIGTERM.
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
            # Leaders are spread over machines.
            - name: LEDGERMQ_MACHINE
              valueFrom: { fieldRef: { fieldPath: spec.nodeName } }
            # For `ledgermq cluster check`. Pods have their node's label from Kubernetes 1.35 on; without it the value is empty.
            - name: LEDGERMQ_ZONE
              valueFrom: { fieldRef: { fieldPath: "metadata.labels['topology.kubernetes.io/zone']" } }
            # The other brokers use the new address at once, without waiting for the name server's cache.
            - name: LEDGERMQ_ADVERTISED_IP
              valueFrom: { fieldRef: { fieldPath: status.podIP } }
            - name: LEDGERMQ_PEER_SECRET
              valueFrom: { secretKeyRef: { name: ledgermq-peers, key: secret } }
            # A second secret that is accepted, while the secret is changed (docs/operations/kubernetes-operating.md).
            - name: LEDGERMQ_PEER_SECRET_ALSO
              valueFrom: { secretKeyRef: { name: ledgermq-peers, key: also, optional: true } }
          envFrom:
            - configMapRef: { name: ledgermq }
          ports:
            - { name: client, containerPort: 7460 }
            - { name: peers, containerPort: 7461 }
            - { name: gossip, containerPort: 7461, protocol: UDP }
            - { name: admin, containerPort: 7462 }
            - { name: rocketmq, containerPort: 7464 }
            - { name: remoting, containerPort: 7463 }
          # Succeeds when the log is recovered. It allows an hour, for large logs.
          startupProbe:
            httpGet: { path: /startupz, port: admin }
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 1800
          # Ready while this replica serves clients.
          readinessProbe:
            httpGet: { path: /readyz, port: admin }
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 2
          # Checks only this process's event loop, never other replicas. It allows a minute, so that a slow disk causes no restart.
          livenessProbe:
            httpGet: { path: /livez, port: admin }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          lifecycle:
            preStop:
              exec:
                # Transfers leadership first, and then keeps serving until the service sends no new clients here.
                # SIGTERM comes after it: the broker answers what is pending and ends.
                command:
                  - sh
                  - -c
                  - ledgermq raft transfer --group "$LEDGERMQ_BROKER_NAME" --from "$((${POD_NAME##*-} + 1))" --timeout 15; sleep 5
          resources:
            requests: { cpu: "1", memory: 1Gi }
            limits: { memory: 2Gi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /data }
            # Compiled code, for a faster start.
            - { name: tmp, mountPath: /tmp }
            # No subPath: files below one are not updated when the password changes.
            - { name: admin-login, mountPath: /run/secrets/ledgermq-admin, readOnly: true }
      volumes:
        - { name: tmp, emptyDir: { sizeLimit: 64Mi } }
        # The mode 0440 is for the group of the broker's user (fsGroup).
        - { name: admin-login, secret: { secretName: ledgermq-admin, defaultMode: 288 } }
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        # Only one pod can mount it, so that no second process opens the log. Needs a CSI driver (docs/operations/kubernetes.md).
        accessModes: [ReadWriteOncePod]
        resources: { requests: { storage: 100Gi } }
