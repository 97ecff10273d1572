#!/usr/bin/env bash
# The floor of the table of jobs: the smallest job queue in Node with three synced logs. floor/replica.ts describes it.
# usage: floor.sh ROW…     rows: jobs
. "$(dirname "$0")/common.sh"

select_rows jobs "$@"
[ ${#rows[@]} -gt 0 ] || exit 0

read -r port followers < <(free_ports 3)
for follower in $followers; do
  serve "follower-$follower" node "$rivals/floor/replica.ts" "$data/$follower" "$follower"
  until_logged "follower-$follower" listening
done
serve leader node "$rivals/floor/replica.ts" "$data/$port" "$port" $followers
until_logged leader listening
# measure.ts takes the first server for the leader.
servers=("${servers[2]}" "${servers[@]:0:2}")
node_row jobs-live floor "ws://127.0.0.1:$port" floor
