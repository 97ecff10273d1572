# Three broker groups of three replicas, like overlays/prod: helm install ledgermq ./k8s -f k8s/values-production.yaml
# Clients must log in, as by default. Do not write that here: it would lock an open release whose owner has not chosen it.
groups: [a, b, c]
storage:
  size: 500Gi
  # The class must keep what was synced, and should bind a volume in the zone of its pod (WaitForFirstConsumer).
  className: ledgermq
  accessMode: ReadWriteOncePod
# Requests equal limits, so the pod is evicted last. Memory beyond 1 GiB is page cache for consumers that are behind.
resources:
  requests: { cpu: '2', memory: 4Gi }
  limits: { cpu: '2', memory: 4Gi }
placement:
  nodes: required
  zones: required
