#!/usr/bin/env bash
# The limit of the machine: three processes that only replicate groups of up to 256 KiB over loopback, and sync them.
# usage: limit.sh ROW…     rows: sync-N, async-N and batch-N write into a sparse file that grows;
#                                batch-N-retention writes in a circle into RETENTION_MIB of written blocks
. "$(dirname "$0")/common.sh"
program=$cache/limit/replicate
need cc
mkdir -p "$cache/limit"
is_current "$program" "$rivals/limit" || cc -std=c23 -O2 -Wall -Wextra -pthread -o "$program" "$rivals/limit/replicate.c" >&2

select_rows '(sync|async|batch)-[0-9]+|batch-[0-9]+-retention' "$@"
for row in ${rows[@]+"${rows[@]}"}; do
  IFS=- read -r mode count retention <<<"$row"
  if [ "$mode" = batch ]; then messages=$((count * 32)); else messages=$count; fi
  # A group has up to 256 messages.
  groups=$(((messages + 255) / 256))
  group_messages=$(((messages + groups - 1) / groups))
  if [ -n "$retention" ]; then recycled_mib=$RETENTION_MIB; else recycled_mib=0; fi
  run_load "$program" "$data" "$row" "$group_messages" "$groups" "$recycled_mib" "${LIMIT_WRITES:-direct}" "$WARMUP" "$SECONDS_EACH"
done
