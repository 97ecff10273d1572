apiVersion: v1
kind: Namespace
metadata:
  name: ledgermq
  labels:
    # Refuses pods that ask for more privileges than these manifests need.
    pod-security.kubernetes.io/enforce: restricted
