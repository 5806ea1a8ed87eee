#!/usr/bin/env bash
# Checks the archives of a release. Then installs the one of this machine, which must run Linux, outside
# the checkout, and runs the commands of the README with it.
#
#   scripts/check-archives.sh DIR [SYSTEM…]
#
# DIR has the archives. It must have one for each SYSTEM, such as linux_amd64; the default is all six.
set -euo pipefail

release=$(cd "${1:?name the directory with the archives}" && pwd)
systems=("${@:2}")
[[ $# -gt 1 ]] || systems=({linux,darwin,windows}_{amd64,arm64})
scripts=$(cd "$(dirname "$0")" && pwd)
go=${GO:-go}
work=$(mktemp -d)
trap 'kill -KILL $(jobs -p) 2>/dev/null || true; rm -rf "$work"' EXIT

# want TEXT COMMAND…: runs the command, whose output must have the text.
want() {
	local out
	if ! out=$("${@:2}" 2>&1) || [[ $out != *"$1"* ]]; then
		printf '%s\ncheck-archives: "%s" failed, or lacks "%s"\n' "$out" "${*:2}" "$1" >&2
		exit 1
	fi
	echo "ok  ${*:2}"
}

cd "$release"
sha256sum --check --quiet checksums.txt
for system in "${systems[@]}"; do
	grep -q "_$system\." checksums.txt
	want CGO_ENABLED=0 "$go" version -m oncelog_"$system"*/oncelog*
done

cd "$work"
tar -xzf "$release"/oncelog_*_linux_"$("$go" env GOHOSTARCH)".tar.gz --strip-components 1
PATH=$work:$PATH

# All archives have the same files except for the command, so this one stands for all.
want '' ls licences/go.txt LICENSE README.md docs/how-to/configure.md docs/README.md broker/differences.md \
	deploy/{alerts.yaml,oncelog.service,oncelog.socket,compose.yaml,compose-cluster.yaml} deploy/kubernetes/*.yaml
want CLONE cat deploy/compose.yaml
want CLONE cat deploy/compose-cluster.yaml
dead=$("$scripts/dead-links.sh" .)
if [[ -n $dead ]]; then
	printf '%s\ncheck-archives: these links lead to no file of the archive\n' "$dead" >&2
	exit 1
fi
echo "ok  links"

want bench.pgo "$go" version -m oncelog
want 'oncelog v' oncelog version

# On a loopback address of its own the usual ports are free.
host=127.$((64 + ($$ >> 16))).$(($$ >> 8 & 255)).$(($$ & 255))
server=(--server "$host:9092")

# serve FLAG…: starts a broker, and waits until it is ready.
serve() {
	mkfifo ready
	oncelog serve "$@" >ready 2>>log &
	read -r -t 60 <ready || { cat log >&2; exit 1; }
	rm ready
}

# stop: stops all brokers, which must end cleanly.
stop() {
	for broker in $(jobs -p); do
		kill -TERM "$broker"
		wait "$broker"
	done
}

serve --data data --listen "$host:9092" --admin "$host:9644" --topic accounts:cleanup.policy=compact
want created oncelog topic create orders "${server[@]}"
want orders oncelog produce --topic orders -K : --transactional-id billing-7 "${server[@]}" <<<alice:apples
want accounts oncelog produce --topic accounts -K : "${server[@]}" <<<$'alice:1\nalice:2'
want 'alice apples' oncelog consume --topic orders --group billing --format '%k %v' "${server[@]}"
want '"new_offset":0' oncelog group reset billing --to earliest -o json "${server[@]}"
want '"offset":0' oncelog group describe data billing -o json
want billing-7 oncelog txn list data
want orders oncelog topics data
want 'The last ten minutes' curl --silent --fail --noproxy '*' "http://$host:9644/"
want goroutines oncelog debug bundle bundle.zip --admin "$host:9644" --duration 1s
want copy oncelog backup data copy
stop
want sound oncelog verify data
want orders oncelog dump data/orders-0
want '' oncelog recover data
want '' oncelog repair data
want accounts oncelog compact data --topic accounts
want apples oncelog consume copy --topic orders

for n in 1 2 3; do
	serve --data "n$n" --listen "$host:909$n" --node "$n" --cluster "1=$host:9191,2=$host:9192,3=$host:9193"
done
want '1 more node may fail' oncelog cluster status --wait --timeout 2m "${server[@]}"
stop
