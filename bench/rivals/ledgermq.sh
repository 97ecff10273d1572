#!/usr/bin/env bash
# LedgerMQ, called like its rivals: three replicas with default settings, started anew for each row.
# usage: ledgermq.sh ROW…     rows: sync-N async-N batch-N batch-N-retention e2e-N consume pop pop256 singles priorities retried declined transactions dedup jobs jobs-distant
. "$(dirname "$0")/common.sh"
# With these, the programs would measure another cluster.
unset LEDGERMQ_ENDPOINT LEDGERMQ_CONTEXT
bench=(node "$project/src/cli/main.ts" bench)

jobs_row() {
  local base at ports
  base=$(cd "$project" && node -e "import('./src/cli/local/local-ports.ts').then((ports) => ports.freeBasePort('127.0.0.1', 3)).then(String).then(console.log)")
  ports=("$base" $((base + 10)) $((base + 20)))
  # The log is opened with O_DSYNC, so its writes are its syncs.
  place_servers fsync,fdatasync,pwrite64,pwritev "${ports[*]}" "$((base + 1)) $((base + 11)) $((base + 21))"
  for at in 0 1 2; do
    serve "replica-$at" node --initial-old-space-size=128 --max-semi-space-size=1 "$project/src/cli/main.ts" broker \
      --cluster-id bench --broker-name a --replica-id $((at + 1)) --host "$host" --port "${ports[at]}" --data-dir "$data/$1/$at" \
      --auto-create-topics on --leader-priority $((at == 0)) \
      --replicas "$(printf '1@127.0.0.1:%s,2@127.0.0.1:%s,3@127.0.0.1:%s' "${ports[@]}")"
  done
  until_logged replica-0 '"role":"leader"'
  node_row "$1" ledgermq "ws://127.0.0.1:$base" ledgermq
  stop_servers
}

select_rows '(sync|async|batch|e2e)-[0-9]+|batch-[0-9]+-retention|consume|pop|pop256|singles|priorities|retried|declined|transactions|dedup|jobs|jobs-distant' "$@"
for row in ${rows[@]+"${rows[@]}"}; do
  IFS=- read -r mode count _ <<<"$row"
  case $row in
    jobs*) jobs_row "$row" ;;
    *-retention)
      run_load node "${heavy_client[@]}" "$rivals/ledgermq/retention.ts" --dir "$data" \
        --batches "$count" --retention-mib "$RETENTION_MIB" --warmup "$WARMUP" --seconds "$SECONDS_EACH" ;;
    e2e-*)
      run_load "${bench[@]}" e2e --json --dir "$data" --rate "$count" --warmup "$WARMUP" --seconds "$SECONDS_EACH"
      run_load "${bench[@]}" e2e --workers 1 --json --dir "$data" --rate "$count" --warmup "$WARMUP" --seconds "$SECONDS_EACH" >"$data/worker.jsonl"
      sed -E 's/("peer": ?"ledgermq)"/\1-worker"/' "$data/worker.jsonl" ;;
    *-*) run_load "${bench[@]}" produce --json --dir "$data" --mode "$mode" --concurrency "$count" --warmup "$WARMUP" --seconds "$SECONDS_EACH" ;;
    consume) run_load "${bench[@]}" consume --json --dir "$data" --backlog "$BACKLOG" ;;
    *)
      TMPDIR=$data run_load node "$project/bench/jobs.ts" --ways "$row" --messages "$JOBS" >"$data/jobs.jsonl"
      sed 's/"way":/"peer":"ledgermq","msg_bytes":1024,"mode":/' "$data/jobs.jsonl" ;;
  esac
done
