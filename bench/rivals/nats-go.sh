#!/usr/bin/env bash
# NATS JetStream with its Go client.
# usage: nats-go.sh ROW…     rows: those of nats.sh but dedup, and size-N
NATS_CLIENT=go exec "$(dirname "$0")/nats.sh" "$@"
