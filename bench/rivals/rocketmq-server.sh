#!/usr/bin/env bash
# Runs Apache RocketMQ for comparisons: a name server, and one broker with its proxy, which syncs each message and has no replicas.
#
#   rocketmq-server.sh COMMAND…   runs the command beside RocketMQ, and then stops RocketMQ
#   rocketmq-server.sh            runs until Ctrl-C, and prints how to start other commands beside it
#
# The proxy cannot be bound to one address. So everything runs in a network namespace that has only loopback.
# Commands find the proxy (gRPC) at $ROCKETMQ_ENDPOINT, the name server at $NAMESRV_ADDR, and the processes in $ROCKETMQ_PIDS.
# The topic `bench` has 8 queues. ROCKETMQ_FLUSH=ASYNC_FLUSH turns syncing off.
#
# Needs Linux, Java 25, Maven 3.10 and iproute2. The first run installs RocketMQ from Maven Central into ~/.cache/ledgermq.
set -euo pipefail
version=${ROCKETMQ_VERSION:-5.5.1}
jars=${XDG_CACHE_HOME:-$HOME/.cache}/ledgermq/rocketmq-server-$version

install() {
  mkdir -p "$jars"
  local artifact dependencies=
  for artifact in proxy namesrv; do
    dependencies+="<dependency><groupId>org.apache.rocketmq</groupId><artifactId>rocketmq-$artifact</artifactId><version>$version</version></dependency>"
  done
  cat >"$jars/pom.xml" <<END
<project>
  <modelVersion>4.0.0</modelVersion><groupId>ledgermq</groupId><artifactId>rocketmq-server</artifactId><version>0</version>
  <dependencies>$dependencies</dependencies>
</project>
END
  mvn -q -B -f "$jars/pom.xml" dependency:copy-dependencies -DincludeScope=runtime "-DoutputDirectory=$jars" >&2
  touch "$jars/complete"
}

if [ -z "${ROCKETMQ_IS_ISOLATED:-}" ]; then
  [ -e "$jars/complete" ] || install
  isolation=(--net)
  [ "$(id -u)" -eq 0 ] || isolation+=(--map-root-user)
  ROCKETMQ_IS_ISOLATED=1 exec unshare "${isolation[@]}" "$0" "$@"
fi
unset ROCKETMQ_IS_ISOLATED
ip link set lo up

export NAMESRV_ADDR=127.0.0.1:9876 ROCKETMQ_ENDPOINT=127.0.0.1:8081
home=$(mktemp -d -t rocketmq-XXXXXX)
pids=()
trap '[ ${#pids[@]} -eq 0 ] || { kill -9 "${pids[@]}"; wait; } 2>/dev/null || true; rm -rf "$home"' EXIT
mkdir -p "$home/conf" "$home/store/config"
echo "127.0.0.1 localhost $(hostname)" >"$home/hosts"
cat >"$home/conf/broker.conf" <<END
brokerName=a
brokerIP1=127.0.0.1
brokerIP2=127.0.0.1
bindAddress=127.0.0.1
namesrvAddr=$NAMESRV_ADDR
flushDiskType=${ROCKETMQ_FLUSH:-SYNC_FLUSH}
diskMaxUsedSpaceRatio=95
END
echo '{"rocketMQClusterName":"DefaultCluster","proxyMode":"local","localServeAddr":"127.0.0.1"}' >"$home/conf/rmq-proxy.json"
cat >"$home/store/config/topics.json" <<'END'
{"topicConfigTable":{"bench":{"topicName":"bench","readQueueNums":8,"writeQueueNums":8,"perm":6,"attributes":{"message.type":"NORMAL"}}}}
END

# name, heap, class, arguments…
start() {
  local name=$1 heap=$2
  shift 2
  # With a hosts file, Java asks no name server.
  ROCKETMQ_HOME=$home RMQ_PROXY_HOME=$home java "-Xms$heap" "-Xmx$heap" "-Duser.home=$home" "-Djdk.net.hosts.file=$home/hosts" \
    --add-opens java.base/java.nio=ALL-UNNAMED --add-opens java.base/sun.nio.ch=ALL-UNNAMED \
    --add-opens java.base/jdk.internal.ref=ALL-UNNAMED -cp "$jars/*" "$@" >"$home/$name.out" 2>&1 &
  pids+=($!)
  until grep -qs 'boot success\|startup successfully' "$home/$name.out"; do
    if ! kill -0 $! 2>/dev/null; then
      echo "RocketMQ's $name did not start:" >&2
      tail -n 40 "$home/$name.out" "$home"/logs/rocketmqlogs/"$name".log >&2
      exit 1
    fi
    sleep 0.2
  done
}
start namesrv 256m org.apache.rocketmq.namesrv.NamesrvStartup
start proxy 2g org.apache.rocketmq.proxy.ProxyStartup -pm local -bc "$home/conf/broker.conf" -n "$NAMESRV_ADDR"

export ROCKETMQ_PIDS=${pids[*]}
if [ $# -gt 0 ]; then
  "$@"
else
  echo "RocketMQ $version runs in $home. As root, start commands beside it with:"
  echo "nsenter --net=/proc/$$/ns/net env ROCKETMQ_ENDPOINT=$ROCKETMQ_ENDPOINT NAMESRV_ADDR=$NAMESRV_ADDR ROCKETMQ_PIDS='$ROCKETMQ_PIDS' COMMAND"
  wait -n
fi
