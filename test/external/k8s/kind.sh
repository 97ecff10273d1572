#!/usr/bin/env bash
# Runs the suite `kubernetes` on a cluster of kind with three zones, and deletes the cluster. Needs Docker, kind, kubectl and Helm 4.
set -euo pipefail
cd "$(dirname "$0")/../../.."
name=ledgermq-test-$$
image=ledgermq:$(node -p 'require("./package.json").version')
KUBECONFIG=$(mktemp)
export KUBECONFIG
trap 'kind delete cluster --name "$name"; rm -f "$KUBECONFIG"' EXIT

docker build -f k8s/Dockerfile -t "$image" .
docker build -f test/external/k8s/released.Dockerfile --build-arg "CURRENT=$image" -t ledgermq:released test/integration/upgrade/builds
kind create cluster --name "$name" --wait 5m --config - <<END
kind: Cluster
apiVersion: kind.x-k8s.io/v1alpha4
nodes:
  - role: control-plane
  - { role: worker, labels: { topology.kubernetes.io/zone: zone-1 } }
  - { role: worker, labels: { topology.kubernetes.io/zone: zone-2 } }
  - { role: worker, labels: { topology.kubernetes.io/zone: zone-3 } }
END
kind load docker-image --name "$name" "$image" ledgermq:released
LEDGERMQ_TEST_KUBECONFIG=$KUBECONFIG .ci/run kubernetes
