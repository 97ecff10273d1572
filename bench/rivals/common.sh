# What the scripts of this directory share: settings, a directory for data, and servers that end with the script.
# bench/README.md describes the settings. A script takes rows as arguments, and passes over those that its broker does not have.
set -euo pipefail
rivals=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
project=$(cd "$rivals/../.." && pwd)
PATH=$project/node_modules/.bin:$PATH
cache=${XDG_CACHE_HOME:-$HOME/.cache}/ledgermq
export SECONDS_EACH=${SECONDS_EACH:-10} WARMUP=${WARMUP:-3} JAVA_WARMUP=${JAVA_WARMUP:-30}
export BACKLOG=${BACKLOG:-500000} JOBS=${JOBS:-100000} RETENTION_MIB=${RETENTION_MIB:-2048}

mkdir -p "${BENCH_DIR:=${TMPDIR:-/tmp}}"
data=$(mktemp -d "$(cd "$BENCH_DIR" && pwd)/ledgermq-compare-XXXXXX")
servers=()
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
  "${@:2}" >"$data/$1.log" 2>&1 </dev/null &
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
