#!/usr/bin/env bash
# RocketMQ's remoting client for Java with the same load, first against RocketMQ (rocketmq.sh), then against three replicas of LedgerMQ.
# usage: rocketmq-clients.sh ROW…     rows: sync-N async-N batch-N consume; for LedgerMQ alone: gap-leader gap-broker
. "$(dirname "$0")/common.sh"
version=${ROCKETMQ_VERSION:-5.5.1}
# Also installs the client and compiles the load.
run_load "$rivals/rocketmq.sh" "$@"

select_rows '(sync|async|batch)-[0-9]+|consume|gap-(leader|broker)' "$@"
[ ${#rows[@]} -gt 0 ] || exit 0
echo "127.0.0.1 localhost $(hostname)" >"$data/hosts"
run_load node "$rivals/ledgermq/remoting.ts" --dir "$data" --rows "${rows[*]}" -- -Xms1g -Xmx1g -XX:-UsePerfData "-Duser.home=$data" \
  -cp "$cache/rocketmq-server-$version/*:$cache/rocketmq-load-$version" "-Djdk.net.hosts.file=$data/hosts"
