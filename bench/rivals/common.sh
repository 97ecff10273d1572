# What the scripts of this directory share: settings, a directory for data, and servers that end with the script.
# bench/README.md describes the settings. A script takes rows as arguments, and passes over those that its broker does not have.
set -euo pipefail
rivals=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
project=$(cd "$rivals/../.." && pwd)
cache=${XDG_CACHE_HOME:-$HOME/.cache}/ledgermq
export SECONDS_EACH=${SECONDS_EACH:-15} WARMUP=${WARMUP:-15} PACED_WARMUP=${PACED_WARMUP:-45} JAVA_WARMUP=${JAVA_WARMUP:-30}
export BODY_BYTES=${BODY_BYTES:-1024}
export BACKLOG=${BACKLOG:-500000} JOBS=${JOBS:-100000} OLD_JOBS=${OLD_JOBS:-20000} RETENTION_MIB=${RETENTION_MIB:-2048}
export RATES=${RATES:-50 200 1000 5000 15000} AGED_RESULTS=${AGED_RESULTS:-8640000}
# The flags that `ledgermq bench` gives itself.
heavy_client=(--initial-old-space-size=256 --max-semi-space-size=32)

mkdir -p "${BENCH_DIR:=${TMPDIR:-/tmp}}"
data=$(mktemp -d "$(cd "$BENCH_DIR" && pwd)/ledgermq-compare-XXXXXX")
servers=()
slowly=()
load=

stop_servers() {
  [ ${#servers[@]} -eq 0 ] || { kill -KILL "${servers[@]}"; wait "${servers[@]}"; } 2>/dev/null || true
  servers=()
}

clean_up() {
  local status=$?
  [ -z "$load" ] || { kill "$load"; wait "$load"; } 2>/dev/null || true
  stop_servers
  # Above 128: ended by a signal, which the logs do not explain.
  if ((status > 0 && status < 128)); then tail -v -n 15 "$data"/*.log >&2 2>/dev/null || true; fi
  rm -rf "$data"
}
trap clean_up EXIT
trap 'exit 130' INT
trap 'exit 143' TERM HUP

# serve NAME COMMAND…: starts a server, with its output in NAME.log.
serve() {
  ${slowly[@]+"${slowly[@]}"} "${@:2}" >"$data/$1.log" 2>&1 </dev/null &
  servers+=($!)
}

# until_logged NAME TEXT: waits until that server has written the text.
until_logged() {
  local deadline=$((SECONDS + 120)) pid
  until grep -qs "$2" "$data/$1.log"; do
    for pid in "${servers[@]}"; do kill -0 "$pid" 2>/dev/null || fail "a server ended before $1 was ready"; done
    ((SECONDS < deadline)) || fail "$1 is not ready after 120 s"
    sleep 0.1
  done
}

# run_load COMMAND…: runs it in the background, because a shell handles no signal while it waits for a command in the foreground.
run_load() {
  "$@" &
  load=$!
  wait "$load"
  load=
}

# select_rows PATTERN ROW…: sets `rows` to those that match the regular expression.
select_rows() {
  local row
  rows=()
  for row in "${@:2}"; do if [[ $row =~ ^($1)$ ]]; then rows+=("$row"); fi; done
}

# free_ports N: prints N ports of loopback that are free now.
free_ports() {
  node --input-type=module -e "
    import { once } from 'node:events';
    import { createServer } from 'node:net';
    const servers = Array.from({ length: $1 }, () => createServer().listen(0, '127.0.0.1'));
    await Promise.all(servers.map((server) => once(server, 'listening')));
    console.log(servers.map((server) => server.address().port).join(' '));
    for (const server of servers) server.close();"
}

fail() {
  echo "$(basename "$0"): $1" >&2
  exit 1
}

# need PROGRAM…: ends with status 69 if one is missing; compare.sh then leaves the rival out.
need() {
  local program
  for program; do
    command -v "$program" >/dev/null && continue
    echo "$(basename "$0"): needs $program, which is not installed" >&2
    exit 69
  done
}

# is_current TARGET SOURCE…: whether the target exists and no source is newer.
is_current() {
  [ -e "$1" ] && [ -z "$(find "${@:2}" -newer "$1")" ]
}

# node_clients DIRECTORY PACKAGE…: installs the packages once, and lets require() find them.
node_clients() {
  need npm
  export NODE_PATH=$1/node_modules
  [ ! -e "$1/complete" ] || return 0
  mkdir -p "$1"
  npm install --prefix "$1" --no-audit --no-fund "${@:2}" >&2
  touch "$1/complete"
}

# place_servers SYNC_CALLS 'CLIENT_PORT…' 'PEER_PORT…': sets `host`, on which servers listen. They are always reached at 127.0.0.1.
# In the row jobs-distant, a proxy adds 1 ms to a round trip between peers, and strace adds 1 ms to each of these system calls.
place_servers() {
  local port delays=()
  host=127.0.0.1
  [[ " ${rows[*]} " == *" jobs-distant "* ]] || return 0
  [ ${#rows[@]} -eq 1 ] || fail 'jobs-distant slows the servers down, so it cannot be combined with other rows'
  need go strace
  is_current "$cache/delay" "$rivals/jobs/delay.go" || { go build -o "$cache/delay" "$rivals/jobs/delay.go" && touch "$cache/delay"; }
  for port in $2; do delays+=("$port=0"); done
  for port in $3; do delays+=("$port=1ms"); done
  serve delay "$cache/delay" "${delays[@]}"
  until_logged delay listening
  host=127.0.0.2
  slowly=(strace -D -f -qq --seccomp-bpf -o /dev/null -e "trace=$1" -e signal=none -e "inject=$1:delay_exit=1000")
}

# measure_jobs ROW APPLICATION…
measure_jobs() {
  run_load node "$rivals/jobs/measure.ts" "$1" "${servers[*]}" "${@:2}"
}

# node_row ROW BROKER ADDRESS PEER: measures the row through the broker's Node client.
node_row() {
  if [[ $1 == jobs* ]]; then
    measure_jobs "$1" node "$rivals/jobs/application.ts" "$2" "$3"
  elif [ "$1" = peak ]; then
    run_load node --max-old-space-size=8192 "${heavy_client[@]}" "$rivals/node/peak.ts" "$2" "$3" "${servers[*]}"
  elif [[ $1 == calls-* ]]; then
    run_load node "$rivals/node/calls.ts" "$@"
  else
    run_load node "${heavy_client[@]}" "$rivals/node/load.ts" --row "$1" --broker "$2" --address "$3" --peer "$4" \
      --warmup "$WARMUP" --seconds "$SECONDS_EACH" --jobs "$JOBS" --backlog "$BACKLOG"
  fi
}
