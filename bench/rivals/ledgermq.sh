#!/usr/bin/env bash
# LedgerMQ, called like its rivals: three replicas with default settings, started anew for each row.
# usage: ledgermq.sh ROW…     rows: sync-N async-N batch-N batch-N-retention e2e-N curve calls-N consume pop pop256 singles priorities retried declined transactions dedup jobs jobs-distant peak
. "$(dirname "$0")/common.sh"
# With these, the programs would measure another cluster.
unset LEDGERMQ_ENDPOINT LEDGERMQ_CONTEXT
peer=ledgermq checkout=$project
if [ "${IS_BEFORE:-}" = yes ]; then
  need git npm
  commit=$(git -C "$project" rev-parse -q --verify "${BEFORE:-}^{commit}") || fail "BEFORE=${BEFORE:-}: name the commit to compare with"
  peer=before checkout=$cache/ledgermq-$commit
  if [ ! -e "$checkout/complete" ]; then
    mkdir -p "$checkout"
    git -C "$project" archive "$commit" | tar -xC "$checkout"
    (cd "$checkout" && npm ci --no-audit --no-fund >&2)
    touch "$checkout/complete"
  fi
fi
export CHECKOUT=$checkout
bench=(node "$checkout/src/cli/main.ts" bench)

# as_peer NAME COMMAND…: runs the load, and prints its lines under that name.
as_peer() {
  run_load "${@:2}" >"$data/lines.jsonl"
  sed -E -e 's/"way":/"peer":"ledgermq","msg_bytes":1024,"mode":/' -e "s/(\"peer\": ?\")ledgermq\"/\\1$1\"/" "$data/lines.jsonl"
}

# rivals_row ROW CLIENT PEER: measures the row with the program that the rivals get.
rivals_row() {
  local base at ports
  base=$(cd "$project" && node -e "import('./src/cli/local/local-ports.ts').then((ports) => ports.freeBasePort('127.0.0.1', 3)).then(String).then(console.log)")
  ports=("$base" $((base + 10)) $((base + 20)))
  # The log is opened with O_DSYNC, so its writes are its syncs.
  place_servers fsync,fdatasync,pwrite64,pwritev "${ports[*]}" "$((base + 1)) $((base + 11)) $((base + 21))"
  for at in 0 1 2; do
    serve "replica-$at" node --initial-old-space-size=128 --max-semi-space-size=2 "$checkout/src/cli/main.ts" broker \
      --cluster-id bench --broker-name a --replica-id $((at + 1)) --host "$host" --port "${ports[at]}" --data-dir "$data/$1-$3/$at" \
      --auto-create-topics on --leader-priority $((at == 0)) \
      --replicas "$(printf '1@127.0.0.1:%s,2@127.0.0.1:%s,3@127.0.0.1:%s' "${ports[@]}")"
  done
  until_logged replica-0 '"role":"leader"'
  node_row "$1" "$2" "ws://127.0.0.1:$base" "$3"
  stop_servers
}

select_rows '(sync|async|batch|e2e|calls)-[0-9]+|curve|batch-[0-9]+-retention|consume|pop|pop256|singles|priorities|retried|declined|transactions|dedup|jobs|jobs-distant|peak' "$@"
for row in ${rows[@]+"${rows[@]}"}; do
  IFS=- read -r mode count _ <<<"$row"
  case $row in
    jobs* | calls-* | peak) rivals_row "$row" ledgermq "$peer" ;;
    curve)
      rivals_row "$row" ledgermq-stream "$peer"
      rivals_row "$row" ledgermq "$peer-worker" ;;
    *-retention)
      as_peer "$peer" node "${heavy_client[@]}" "$checkout/bench/rivals/ledgermq/retention.ts" --dir "$data" \
        --batches "$count" --retention-mib "$RETENTION_MIB" --warmup "$WARMUP" --seconds "$SECONDS_EACH" ;;
    e2e-*)
      as_peer "$peer" "${bench[@]}" e2e --json --dir "$data" --size "$BODY_BYTES" --rate "$count" --warmup "$WARMUP" --seconds "$SECONDS_EACH"
      as_peer "$peer-worker" "${bench[@]}" e2e --workers 1 --json --dir "$data" --size "$BODY_BYTES" --rate "$count" --warmup "$WARMUP" --seconds "$SECONDS_EACH" ;;
    *-*) as_peer "$peer" "${bench[@]}" produce --json --dir "$data" --size "$BODY_BYTES" --mode "$mode" --concurrency "$count" --warmup "$WARMUP" --seconds "$SECONDS_EACH" ;;
    consume) as_peer "$peer" "${bench[@]}" consume --json --dir "$data" --size "$BODY_BYTES" --backlog "$BACKLOG" ;;
    *) TMPDIR=$data as_peer "$peer" node "$checkout/bench/jobs.ts" --ways "$row" --messages "$JOBS" ;;
  esac
done
