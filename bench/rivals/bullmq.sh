#!/usr/bin/env bash
# BullMQ on one Redis, without replicas. Redis syncs each write; with SYNCED=no once a second.
# usage: bullmq.sh ROW…     rows: sync-N async-N batch-N e2e-N curve calls-N pop pop256 priorities dedup jobs jobs-distant peak
#        bullmq.sh serve    prints Redis's port and the directory of BullMQ, and keeps Redis running until its input ends
. "$(dirname "$0")/common.sh"
version=${BULLMQ_VERSION:-6.9.14}
need redis-server
node_clients "$cache/bullmq-$version" "bullmq@$version" ioredis@6.2.0

select_rows '(sync|async|batch|e2e|calls)-[0-9]+|curve|pop|pop256|priorities|dedup|jobs|jobs-distant|peak|serve' "$@"
[ ${#rows[@]} -gt 0 ] || exit 0
if [ "${SYNCED:-yes}" = yes ]; then peer=bullmq-synced syncing=always; else peer=bullmq syncing=everysec; fi

port=$(free_ports 1)
place_servers fsync,fdatasync "$port" ''
serve redis redis-server --bind "$host" --port "$port" --dir "$data" --save '' --appendonly yes --appendfsync "$syncing"
until_logged redis 'Ready to accept connections'
if [ "${rows[*]}" = serve ]; then
  echo "$port $NODE_PATH"
  read -r || true
  exit 0
fi
for row in "${rows[@]}"; do node_row "$row" bullmq "redis://127.0.0.1:$port" "$peer"; done
