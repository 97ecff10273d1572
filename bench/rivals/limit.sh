#!/usr/bin/env bash
# The limit of the machine: three processes that only replicate groups of 256 KiB over loopback, and sync them.
# usage: limit.sh ROW…     rows: batch-N (a sparse file that grows), batch-N-retention (RETENTION_MIB of written blocks, in a circle)
. "$(dirname "$0")/common.sh"
program=$cache/limit/replicate
need cc
mkdir -p "$cache/limit"
is_current "$program" "$rivals/limit" || cc -O2 -Wall -Wextra -pthread -o "$program" "$rivals/limit/replicate.c" >&2

select_rows 'batch-[0-9]+(-retention)?' "$@"
for row in ${rows[@]+"${rows[@]}"}; do
  IFS=- read -r _ batches retention <<<"$row"
  # A group has the bytes of eight batches.
  groups=$(((batches + 7) / 8))
  if [ -n "$retention" ]; then recycled_mib=$RETENTION_MIB; else recycled_mib=0; fi
  run_load "$program" "$data" "$row" "$groups" "$recycled_mib" "${LIMIT_WRITES:-direct}" "$WARMUP" "$SECONDS_EACH"
done
