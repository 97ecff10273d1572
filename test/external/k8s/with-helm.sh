#!/usr/bin/env bash
# with-helm.sh COMMAND…: runs a command with Helm 4 and kubectl. If they are not on the PATH, they are installed once from conda-forge,
# which needs micromamba.
set -euo pipefail
HELM=4 KUBECTL=1.34
if command -v kubectl >/dev/null && [[ $(helm version --short 2>/dev/null) == v$HELM.* ]]; then exec "$@"; fi

tools=${XDG_CACHE_HOME:-$HOME/.cache}/ledgermq/helm-$HELM-kubectl-$KUBECTL
if [ ! -e "$tools/complete" ]; then
  command -v micromamba >/dev/null || { echo "install Helm $HELM and kubectl, or micromamba" >&2 && exit 1; }
  rm -rf "$tools"
  micromamba create -y -q -p "$tools" --override-channels -c conda-forge "kubernetes-helm=$HELM" "kubernetes-client=$KUBECTL" >&2
  touch "$tools/complete"
fi
PATH=$tools/bin:$PATH exec "$@"
