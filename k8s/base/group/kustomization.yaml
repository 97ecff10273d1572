# Template of a broker group. Each group's directory (group-a) adds its suffix, label, name and members.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - statefulset.yaml
  - headless-service.yaml
  - remoting-service.yaml
  - disruption-budget.yaml
configMapGenerator:
  - name: ledgermq
    literals:
      - LEDGERMQ_CLUSTER_ID=ledgermq
      - LEDGERMQ_DATA_DIR=/data
      - LEDGERMQ_DISCOVERY_ADDRESS=ledgermq-discovery:7460
      - 'LEDGERMQ_HOST=::'
      - LEDGERMQ_PORT=7460
      - LEDGERMQ_CLIENT_ACCESS=enforce
      - LEDGERMQ_ADMIN_PASSWORD_FILE=/run/secrets/ledgermq-admin/password
      # For the command line in the pods, which the preStop hook uses, too.
      - LEDGERMQ_USER=admin
      - LEDGERMQ_PASSWORD_FILE=/run/secrets/ledgermq-admin/password
