# Publishes the replicas' names before they are ready, because they must find each other first.
apiVersion: v1
kind: Service
metadata:
  name: ledgermq
  labels: { app.kubernetes.io/name: ledgermq }
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app.kubernetes.io/name: ledgermq, app.kubernetes.io/component: broker }
  ports:
    - { name: client, port: 7460, targetPort: client }
    - { name: peers, port: 7461, targetPort: peers }
    - { name: gossip, port: 7461, targetPort: gossip, protocol: UDP }
    - { name: admin, port: 7462, targetPort: admin }
    - { name: rocketmq, port: 7464, targetPort: rocketmq }
