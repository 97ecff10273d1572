# For clusters with cert-manager: a CA of the cluster's own, and the brokers' certificate, which cert-manager renews in time.
# `kubectl apply -f k8s/cert-manager.yaml`; docs/operations/kubernetes.md#security. With an issuer of your company, only the last object is
# needed: name that issuer in its issuerRef.
apiVersion: cert-manager.io/v1
kind: Issuer
metadata: { name: ledgermq-self-signed, namespace: ledgermq }
spec:
  selfSigned: {}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: { name: ledgermq-ca, namespace: ledgermq }
spec:
  isCA: true
  usages: [cert sign, crl sign]
  commonName: LedgerMQ CA
  secretName: ledgermq-ca
  duration: 87600h
  # A renewed CA keeps its key, so that clients with the former certificate still trust it.
  privateKey: { algorithm: ECDSA, size: 256, rotationPolicy: Never }
  issuerRef: { name: ledgermq-self-signed }
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata: { name: ledgermq-ca, namespace: ledgermq }
spec:
  ca: { secretName: ledgermq-ca }
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: { name: ledgermq, namespace: ledgermq }
spec:
  secretName: ledgermq-tls
  privateKey: { algorithm: ECDSA, size: 256, rotationPolicy: Always }
  usages: [digital signature]
  dnsNames:
    # The client service, the command line in the pods, and the replicas and the service of each broker group.
    - ledgermq
    - ledgermq.ledgermq
    - ledgermq.ledgermq.svc
    - ledgermq.ledgermq.svc.cluster.local
    - localhost
    - '*.ledgermq-a.ledgermq.svc'
    - '*.ledgermq-a.ledgermq.svc.cluster.local'
    - ledgermq-remoting-a.ledgermq.svc
    - '*.ledgermq-b.ledgermq.svc'
    - '*.ledgermq-b.ledgermq.svc.cluster.local'
    - ledgermq-remoting-b.ledgermq.svc
    - '*.ledgermq-c.ledgermq.svc'
    - '*.ledgermq-c.ledgermq.svc.cluster.local'
    - ledgermq-remoting-c.ledgermq.svc
  issuerRef: { name: ledgermq-ca }
