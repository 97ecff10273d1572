# Brokers do not use the API server.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: ledgermq
automountServiceAccountToken: false
