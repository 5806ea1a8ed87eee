#!/usr/bin/env bash
# Runs the test suites of Kafka's clients against "oncelog serve" ("make clients"), one after the
# other, and prints a table.
#
#   scripts/clients/run.sh [SUITE…]      without names: all, in the order of suites.txt
#
# What a suite needs is fetched from the package registries on its first run, into
# ${XDG_CACHE_HOME:-~/.cache}/oncelog-clients. Its output stays in bin/clients/SUITE. All other
# files are in a temporary directory, which is removed.
#
# known.txt names the tests that do not pass, with the reason. The exit status is 1 if another one
# failed. elsewhere.txt names those that are left out because they connect to other addresses.
#
# INSTALL=1 installs suites and does not run them. KAFKA=4.1.2 runs a suite against that version of Apache Kafka instead, to see
# what it answers. NODES=3 runs it against a cluster, with replication factor 3; where a suite kills the
# broker, it kills the leader. PORTS=20000-28999 is where servers listen, unless a suite has fixed ports.
# OLD is the absolute path of a command to test instead of this checkout, such as that of an earlier release.
set -euo pipefail

here=$(cd "$(dirname "$0")" && pwd)
cd "$here/../.."
[[ ${NODES:=1} =~ ^[135]$ && ($NODES -eq 1 || -z ${KAFKA:-}) ]] || {
	echo "clients: NODES is 1, 3 or 5, and 1 with KAFKA" >&2
	exit 2
}
export CACHE=${XDG_CACHE_HOME:-$HOME/.cache}/oncelog-clients
export ONCELOG=${OLD:-$PWD/bin/oncelog}
mkdir -p "$CACHE" bin/clients
[[ -n ${OLD:-} ]] || "${GO:-go}" build -o "$ONCELOG" ./cmd/oncelog

suites=("$@")
[[ $# -gt 0 ]] || mapfile -t suites < <(awk '!/^#/ && NF { print $1 }' "$here/suites.txt")

work=$(mktemp -d "${TMPDIR:-/tmp}/oncelog-clients.XXXXXX")
running=
clean_up() {
	[[ -z $running ]] || kill -- "-$running" 2>/dev/null || true
	kill_brokers
	rm -rf "$work"
}
kill_brokers() {
	for pid in "$work"/*/broker*.pid; do
		[[ ! -e $pid ]] || kill -KILL "$(cat "$pid")" 2>/dev/null || true
	done
}
trap clean_up EXIT
trap 'exit 130' INT TERM

# run SUITE: the suite is a process group of its own, so that nothing of it is left running.
run() {
	export SUITE=$1 WORK=$work/$1 LOGS=$PWD/bin/clients/$1
	rm -rf "$LOGS"
	mkdir -p "$WORK" "$LOGS"
	: >"$WORK/results"
	local start=$SECONDS status=0
	set -m
	nice "$here/$1.sh" &
	running=$!
	set +m
	wait "$running" || status=$?
	kill -- "-$running" 2>/dev/null || true
	running=
	kill_brokers
	[[ $status -eq 0 ]] || printf 'failed\tthe suite ended with status %s\n' "$status" >>"$WORK/results"
	sort -u "$WORK/results" >"$LOGS/results"
	summary "$1" "$(cat "$WORK/version" 2>/dev/null || true)" "$((SECONDS - start))"
	rm -rf "$WORK"
}

# count WHAT: how many tests of the suite passed, failed or were skipped.
count() { grep -c "^$1" "$LOGS/results" || true; }

# summary SUITE VERSION SECONDS: prints a row of the table, and the failures below it.
summary() {
	printf '%-16s %-34s %7s %7s %7s %6s s\n' "$1" "$2" "$(count passed)" "$(count failed)" "$(count skipped)" "$3"
	local name reason
	while IFS=$'\t' read -r _ name; do
		reason=$(awk -F '\t' -v suite="$1" -v name="$name" -v nodes="$NODES" '($1 == suite || nodes > 1 && $1 == suite "/nodes") && name ~ "^(" $2 ")$" { print $3; exit }' "$here/known.txt")
		[[ -n $reason ]] || unexpected=1
		printf '    %s: %s\n' "$name" "${reason:-NEW, see $LOGS}"
	done < <(grep '^failed' "$LOGS/results" || true)
}

unexpected=0
printf '%-16s %-34s %7s %7s %7s %8s\n' suite version passed failed skipped time
for suite in "${suites[@]}"; do
	[[ -x $here/$suite.sh ]] || {
		echo "clients: there is no suite $suite; suites.txt lists them" >&2
		exit 2
	}
	run "$suite"
done
exit "$unexpected"
