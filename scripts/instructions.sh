#!/usr/bin/env bash
# Prints how many instructions one operation of a Go benchmark takes, in all goroutines and without those of the kernel.
#
#   scripts/instructions.sh PACKAGE BENCHMARK OPERATIONS
#
# It runs the benchmark under valgrind with OPERATIONS and with twice as many, and divides the difference. So the
# benchmark's preparation must not depend on b.N. Unlike a time, the result hardly changes on a busy machine.
set -euo pipefail

cd "$(dirname "$0")/.."
package=$1
benchmark=$2
operations=$3

if ! command -v valgrind >/dev/null; then
	echo "valgrind counts the instructions; install it first" >&2
	exit 1
fi
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
"${GO:-go}" test -c -o "$work/test" "$package"
cd "$("${GO:-go}" list -f '{{.Dir}}' "$package")"

# count prints the instructions of a run with so many operations. valgrind cannot follow the signals with which Go
# preempts goroutines, and with one processor the scheduler does not spin.
count() {
	if ! GODEBUG=asyncpreemptoff=1 GOMAXPROCS=1 valgrind --tool=cachegrind --cache-sim=no --cachegrind-out-file="$work/counts" \
		"$work/test" -test.run '^$' -test.bench "$benchmark" -test.benchtime "$1x" >"$work/log" 2>&1; then
		cat "$work/log" >&2
		exit 1
	fi
	if [[ $(grep -c ' ns/op' "$work/log") != 1 ]]; then
		echo "$benchmark must match exactly one benchmark of $package" >&2
		exit 1
	fi
	awk '/^summary:/ { print $2 }' "$work/counts"
}

fewer=$(count "$operations")
more=$(count $((2 * operations)))
echo "$benchmark: $(((more - fewer) / operations)) instructions/op"
