#!/usr/bin/env bash
# NATS JetStream with its Node client: three servers, and streams in files with three replicas. Each write is synced, unless SYNCED=no.
# usage: nats.sh ROW…     rows: sync-N async-N e2e-N curve consume pop dedup jobs jobs-distant peak
. "$(dirname "$0")/common.sh"
version=${NATS_VERSION:-2.15.4}
home=$cache/nats-$version
need go
[ -x "$home/nats-server" ] || GOBIN=$home go install "github.com/nats-io/nats-server/v2@v$version" >&2
node_clients "$cache/nats-node-3.5.0" @nats-io/jetstream@3.5.0 @nats-io/transport-node@3.5.0
client=${NATS_CLIENT:-node}
if [ "$client" = go ]; then
  is_current "$home/load" "$rivals/nats" || { go build -C "$rivals/nats" -o "$home/load" . >&2 && touch "$home/load"; }
  peer=nats-go own_rows='size-[0-9]+'
else
  peer=nats own_rows='dedup|peak'
fi

select_rows "(sync|async|e2e)-[0-9]+|curve|consume|pop|jobs|jobs-distant|$own_rows" "$@"
[ ${#rows[@]} -gt 0 ] || exit 0
if [ "${SYNCED:-yes}" = yes ]; then peer+=-synced syncing='sync_interval: always'; else syncing=; fi

read -ra ports <<<"$(free_ports 6)"
place_servers fsync,fdatasync "${ports[*]:0:3}" "${ports[*]:3}"
urls=()
for at in 0 1 2; do
  cat >"$data/$at.conf" <<END
server_name: "$at"
listen: "$host:${ports[at]}"
jetstream {
  store_dir: "$data/$at"
  $syncing
}
cluster {
  name: bench
  listen: "$host:${ports[at + 3]}"
  advertise: "127.0.0.1:${ports[at + 3]}"
  routes: [$(printf '"nats://127.0.0.1:%s" ' "${ports[@]:3}" | sed 's/" "/", "/g')]
}
END
  serve "nats-$at" "$home/nats-server" -c "$data/$at.conf"
  urls+=("nats://127.0.0.1:${ports[at]}")
done
for at in 0 1 2; do until_logged "nats-$at" 'Server is ready'; done

# create ACKNOWLEDGEMENTS QUEUE…
create() {
  run_load node "$rivals/node/nats.ts" "${urls[0]}" "$@"
}

go_row() {
  local connections=1
  # One connection's reader and writer must not be the limit of many sends in flight.
  [[ $1 != async-* ]] || connections=${NATS_CONNECTIONS:-4}
  run_load "$home/load" -peer "$peer" -row "$1" -warmup "${WARMUP}s" -duration "${SECONDS_EACH}s" -backlog "$BACKLOG" -jobs "$JOBS" \
    -connections "$connections" -store "$data/0" "${urls[@]}"
}

for row in "${rows[@]}"; do
  case $client:$row in
    *:jobs) create explicit live rehearsal old ;;
    *:jobs-distant) create explicit live ;;
    node:pop | node:peak) create explicit "$row" ;;
    node:consume | node:e2e-* | node:curve) create all "$row" ;;
    node:*) create unread "$row" ;;
  esac
  case $client:$row in
    node:*) node_row "$row" nats "${urls[0]}" "$peer" ;;
    go:jobs*) measure_jobs "$row" "$home/load" -row jobs "${urls[0]}" ;;
    go:curve) for rate in $RATES; do go_row "e2e-$rate"; done ;;
    go:*) go_row "$row" ;;
  esac
done
