apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: ledgermq
spec:
  podSelector:
    matchLabels: { app.kubernetes.io/name: ledgermq, app.kubernetes.io/component: broker }
  policyTypes: [Ingress, Egress]
  # Ports are numbers, because OpenShift's network plug-in reads a name as all ports.
  ingress:
    # Clients: every pod of the cluster, but no address outside of it.
    - from:
        - namespaceSelector: {}
      ports:
        - { protocol: TCP, port: 7460 } # client
        - { protocol: TCP, port: 7464 } # rocketmq
        - { protocol: TCP, port: 7463 } # remoting
    # Peers: replicas, and gossip over UDP between the groups.
    - from:
        - podSelector:
            matchLabels: { app.kubernetes.io/name: ledgermq, app.kubernetes.io/component: broker }
      ports:
        - { protocol: TCP, port: 7461 } # peers
        - { protocol: UDP, port: 7461 } # gossip
    # Metrics and health: this namespace, and that of Prometheus. (The kubelet's probes come from the node and are always let in.)
    - from:
        - podSelector: {}
        - namespaceSelector:
            matchLabels: { kubernetes.io/metadata.name: monitoring }
      ports:
        - { protocol: TCP, port: 7462 } # admin
  egress:
    - to:
        - podSelector:
            matchLabels: { app.kubernetes.io/name: ledgermq, app.kubernetes.io/component: broker }
      ports:
        - { protocol: TCP, port: 7460 } # client
        - { protocol: TCP, port: 7461 } # peers
        - { protocol: UDP, port: 7461 } # gossip
    # Names of the replicas.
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
