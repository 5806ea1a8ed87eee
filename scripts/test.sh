#!/usr/bin/env bash
# Runs the tests of the given packages ("make test" and "make test-full").
#
#   scripts/test.sh sampled|full TAGS PACKAGE...
#
# With "sampled", long tests try a sample of their cases (see internal/test/sample). With "full", they
# try all cases, and the tests of the modules in bench and the short tests of seeded bugs run too.
#
# JOBS is how many packages are compiled or tested at once. The exit status is 1 if a test fails.
set -euo pipefail

cd "$(dirname "$0")/.."
go=${GO:-go}
mode=$1
tags=${2// /,}
shift 2

# Many tests wait for timers or the disk, so there are more jobs than processors.
jobs=${JOBS:-$(($(nproc) + 2))}

case $mode in
sampled)
	# Fewer collections save a quarter of the compiler's time. Without the limit, the heap of the simulator
	# in internal/test/sim would then grow until the machine has no memory left.
	export GOGC=${GOGC:-400} GOMEMLIMIT=${GOMEMLIMIT:-1GiB}
	# Some tests run the go command. With the same tags, it finds the packages already compiled.
	export GOFLAGS="${GOFLAGS:-$("$go" env GOFLAGS)} -tags=$tags"
	tags+=,sampled
	;;
full) ;;
*)
	echo "test: want sampled or full, not $mode" >&2
	exit 2
	;;
esac

module=$("$go" list -m)
# Most tests of the root package have a folder of their own.
for pattern; do
	if [[ $pattern == . || $pattern == ./ || $pattern == "$module" ]]; then
		set -- "$@" ./internal/test/store
	fi
done
packages=$("$go" list "$@")

# selected FOLDER...: prints those of the folders whose packages are to be tested.
selected() {
	local folder
	for folder; do
		if grep -qxF "$module/${folder#./}" <<<"$packages"; then echo "$folder"; fi
	done
}

# start ARGUMENT...: runs the go command in the background, and prints its output in one piece.
started=()
start() {
	{
		local status=0 output
		output=$("$go" "$@" 2>&1) || status=$?
		printf 'go %s\n%s\n' "$*" "$output"
		exit "$status"
	} &
	started+=($!)
}

# The slowest packages start first, so that the others use the processors meanwhile.
mapfile -t slowest < <(selected ./broker ./cmd/oncelog ./internal/store/catalog ./log ./internal/test/store ./internal/test/sim ./bench)
failed=0
echo "go test -vet=off -tags $tags $*"
"$go" test -vet=off -tags "$tags" -p "$jobs" "${slowest[@]}" "$@" || failed=1

# The remaining runs reuse what has been compiled, and run at the same time.
if [[ -n $(selected ./internal/store/catalog) ]]; then
	start test -vet=off -tags "$tags" ./internal/store/catalog -direct
fi
if [[ -n $(selected ./log) ]]; then
	start test -vet=off -tags "$tags" ./log -backed -skip TestVerify_FlippedBits
fi
if [[ $mode == full && $* == ./... ]]; then
	start test -C bench/peers -vet=off -tags few ./...
	start test -C bench/raftstore -vet=off -tags "$tags,few" ./...
fi
mapfile -t seeded < <(selected ./internal/partition/wal/buffer ./internal/cluster/replica ./internal/test/clustersim ./internal/test/stress)
if [[ $mode == full && ${#seeded[@]} -gt 0 ]]; then
	overlay=$("$go" run ./internal/test/bugs bin/bugs)
	start test -vet=off -count=1 -tags "$tags,plant" -overlay "$overlay" -run Planted "${seeded[@]}"
fi
for job in "${started[@]}"; do
	wait "$job" || failed=1
done
exit "$failed"
