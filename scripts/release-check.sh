#!/usr/bin/env bash
# Installs the archive of this machine outside the checkout, and runs the commands of the README with it.
#
#   scripts/release-check.sh DIR      the directory with the archives
set -euo pipefail

release=$(cd "${1:?name the directory with the archives}" && pwd)
go=${GO:-go}
archive=("$release"/oncelog_*_"$("$go" env GOOS)_$("$go" env GOARCH)".tar.gz)
work=$(mktemp -d)
broker=
trap '[[ -z $broker ]] || kill -KILL "$broker" 2>/dev/null; rm -rf "$work"' EXIT

(cd "$release" && sha256sum --check --quiet checksums.txt)
cd "$work"
tar -xzf "${archive[0]}" --strip-components 1
PATH=$work:$PATH
test -s licences/go.txt -a -s LICENSE -a -s docs/broker.md -a -s deploy/alerts.yaml
"$go" version -m oncelog | grep -q 'CGO_ENABLED=0'
oncelog version

# want TEXT COMMAND…: runs the command, whose output must have the text.
want() {
	local out
	out=$("${@:2}")
	if [[ $out != *"$1"* ]]; then
		printf '%s\nrelease-check: "%s" lacks "%s"\n' "$out" "${*:2}" "$1" >&2
		exit 1
	fi
	echo "ok  ${*:2}"
}

mkfifo ready
oncelog serve --data data --listen 127.0.0.1:0 >ready 2>log &
broker=$!
read -r -t 60 line <ready || { cat log >&2; exit 1; }
address=${line#* on }
server=(--server "${address%%,*}")

want created oncelog topic create orders --partitions 6 "${server[@]}"
want orders oncelog produce --topic orders -K : "${server[@]}" <<<alice:apples
want 'alice apples' oncelog consume --topic orders --group billing --format '%k %v' "${server[@]}"
want '"lag":1' oncelog group reset billing --to earliest -o json "${server[@]}"
want '"lag":1' oncelog group describe data billing -o json
want orders oncelog topics data
oncelog backup data copy >/dev/null
kill -TERM "$broker"
wait "$broker"
broker=
want sound oncelog verify data
want apples oncelog consume copy --topic orders --isolation read_committed
