#!/usr/bin/env bash
# LedgerMQ, called like its rivals: three replicas with default settings, started anew for each row.
# usage: ledgermq.sh ROW…     rows: sync-N async-N batch-N batch-N-retention e2e-N consume pop pop256 singles priorities retried declined transactions dedup
. "$(dirname "$0")/common.sh"
# With these, the programs would measure another cluster.
unset LEDGERMQ_ENDPOINT LEDGERMQ_CONTEXT
bench=(node "$project/src/cli/main.ts" bench)

select_rows '(sync|async|batch|e2e)-[0-9]+|batch-[0-9]+-retention|consume|pop|pop256|singles|priorities|retried|declined|transactions|dedup' "$@"
for row in ${rows[@]+"${rows[@]}"}; do
  IFS=- read -r mode count _ <<<"$row"
  case $row in
    *-retention)
      # The flags are those that `ledgermq bench` gives itself.
      run_load node --initial-old-space-size=256 --max-semi-space-size=32 "$rivals/ledgermq/retention.ts" --dir "$data" \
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
