# A group of three tolerates one missing replica, so drains of several nodes must wait for each other.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: ledgermq
  labels: { app.kubernetes.io/name: ledgermq }
spec:
  maxUnavailable: 1
  # A replica that is not ready may be evicted only while all others are ready. Otherwise the group could lose its majority.
  unhealthyPodEvictionPolicy: IfHealthyBudget
  selector:
    matchLabels: { app.kubernetes.io/name: ledgermq, app.kubernetes.io/component: broker }
