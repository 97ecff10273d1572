#!/usr/bin/env bash
# Apache RocketMQ with its remoting client: one broker without replicas, from rocketmq-server.sh. It syncs each write, unless SYNCED=no.
# usage: rocketmq.sh ROW…     rows: sync-N async-N batch-N consume
. "$(dirname "$0")/common.sh"
export ROCKETMQ_VERSION=${ROCKETMQ_VERSION:-5.5.1}
jars=$cache/rocketmq-server-$ROCKETMQ_VERSION
classes=$cache/rocketmq-load-$ROCKETMQ_VERSION
need java javac mvn unshare ip
# The server's script installs the jars, among which is the client.
[ -e "$jars/complete" ] || TMPDIR=$data run_load "$rivals/rocketmq-server.sh" true
is_current "$classes/RocketmqLoad.class" "$rivals/java" || javac --release 25 -cp "$jars/*" -d "$classes" "$rivals"/java/{Load,RocketmqLoad,RocketmqGap}.java

select_rows '(sync|async|batch)-[0-9]+|consume' "$@"
[ ${#rows[@]} -gt 0 ] || exit 0
if [ "${SYNCED:-yes}" = yes ]; then peer=rocketmq-single-synced flush=SYNC_FLUSH; else peer=rocketmq-single flush=ASYNC_FLUSH; fi

# With a hosts file, Java asks no name server.
echo "127.0.0.1 localhost $(hostname)" >"$data/hosts"
TMPDIR=$data ROCKETMQ_FLUSH=$flush run_load "$rivals/rocketmq-server.sh" java -Xms1g -Xmx1g -cp "$jars/*:$classes" "-Duser.home=$data" \
  "-Djdk.net.hosts.file=$data/hosts" -XX:-UsePerfData RocketmqLoad "$peer" "${rows[@]}"
