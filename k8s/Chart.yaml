# This directory is also a Helm chart, so that chart and kustomizations read the same alerts and dashboards.
apiVersion: v2
name: ledgermq
description: A message broker cluster with the semantics of Apache RocketMQ, replicated with Raft.
type: application
version: 0.9.0
appVersion: 0.9.0
kubeVersion: '>=1.32.0-0'
