#!/usr/bin/env bash
# Installs the client that a folder names from its registry, once, into a directory whose name says its version. Prints this directory.
# python: bin/python has the client. java: *.jar are the class path. go: `driver` is the whole program.
# usage: install.sh FOLDER
set -euo pipefail
script=$(realpath "$0")
cd "$1"
if [ -e requirements.txt ]; then
  language=python inputs=(requirements.txt)
elif [ -e pom.xml ]; then
  language=java inputs=(pom.xml "${script%/*}/parent-pom.xml")
else
  language=go inputs=(go.mod go.sum driver.go)
fi
version=$(cat "$script" "${inputs[@]}" | sha256sum | cut -c1-12)
directory=${XDG_CACHE_HOME:-$HOME/.cache}/ledgermq/rocketmq-$language-$version
if [ ! -e "$directory/complete" ]; then
  rm -rf "$directory"
  mkdir -p "$directory"
  case $language in
    python)
      python3 -c 'import sys; sys.version_info >= (3, 15) or sys.exit(f"python3 is {sys.version.split()[0]}: install Python 3.15")'
      python3 -m venv "$directory" >&2
      "$directory/bin/pip" install -q --disable-pip-version-check --no-deps -r requirements.txt >&2
      ;;
    java) mvn -q -B enforcer:enforce dependency:copy-dependencies -DincludeScope=runtime "-DoutputDirectory=$directory" >&2 ;;
    go) go build -o "$directory/driver" . >&2 ;;
  esac
  touch "$directory/complete"
fi
echo "$directory"
