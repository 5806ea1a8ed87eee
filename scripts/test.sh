#!/usr/bin/env bash
# Runs the tests of the given packages.
#
#   scripts/test.sh MODE TAGS PACKAGE...
#
#   quick    "make test" leaves out the slow tests, and most suites in internal/test.
#   sampled  "make test-ci" runs all tests, and the long ones try a sample of their cases (see internal/test/sample).
#   full     "make test-full" tries all cases, and adds the modules in bench and the short tests of seeded bugs.
#   race     "make race" uses the race detector, and repeats the write path with 64 processors. It passes
#            RACEFLAGS to go test.
#
# JOBS is how many packages are compiled or tested at once, and WITHOUT has folders to leave out. The exit status is 1 if a
# test fails.
#
# All modes but quick run each package whole, including its quick tests. Selecting only the slow ones would lose tests,
# because a script, a helper or a library can look at the flag -short too.
set -euo pipefail

cd "$(dirname "$0")/.."
go=${GO:-go}
mode=$1
tags=${2// /,}
shift 2

# Many tests wait for timers or the disk, so there are more jobs than processors.
jobs=${JOBS:-$(($(nproc) + 2))}
without=${WITHOUT:-}
flags=(-vet=off -timeout 30m)

# Fewer collections save a quarter of the compiler's time. Without the limit, the heap of the simulator
# in internal/test/sim would then grow until the machine has no memory left.
export GOGC=${GOGC:-400} GOMEMLIMIT=${GOMEMLIMIT:-2GiB}

case $mode in
quick | sampled) ;;
full) tags+=,allcases ;;
race)
	read -ra more <<<"${RACEFLAGS:-}"
	flags+=(-race "${more[@]}")
	jobs=${JOBS:-$(nproc)}
	GOGC=100 # The detector multiplies the memory of the heap.
	without+=" ./internal/test/lint ./internal/test/readme" # They only run other programs.
	;;
*)
	echo "test: want quick, sampled, full or race, not $mode" >&2
	exit 2
	;;
esac

module=$("$go" list -m)
packages=$("$go" list -tags "$tags" -f '{{if or .TestGoFiles .XTestGoFiles}}{{.ImportPath}}{{end}}' "$@" | sed "s,^$module,.,")
for folder in $without; do
	packages=$(sed "\,^$folder\$,d" <<<"$packages")
done

# is_quick FOLDER: reports whether the quick tests include a package.
is_quick() { [[ $1 != ./internal/test/* || $1 =~ ^./internal/test/(sim|store|upkeep)$ ]]; }

if [[ $mode == quick ]]; then
	packages=$(for folder in $packages; do if is_quick "$folder"; then echo "$folder"; fi; done)
fi

# selected FOLDER...: prints those of the folders whose packages are to be tested.
selected() {
	local folder
	for folder; do
		if grep -qxF "$folder" <<<"$packages"; then echo "$folder"; fi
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

# run ARGUMENT...: runs go test with the flags of the mode.
failed=0
run() { "$go" test "${flags[@]}" -tags "$tags" -p "$jobs" "$@" || failed=1; }

# These packages have most of their tests in another folder.
[[ -z $(selected .) ]] || packages+=$'\n'./internal/test/store
[[ -z $(selected ./internal/partition/cleaner ./internal/fsck ./internal/tier/points) ]] || packages+=$'\n'./internal/test/upkeep
if [[ -z $packages ]]; then
	echo "test: there are no tests in $*"
	exit 0
fi

# The slowest packages start first, so that the others use the processors meanwhile.
mapfile -t folders < <(selected ./broker ./cmd/oncelog ./internal/store/catalog ./log ./internal/test/{store,sim,clustersim,releases} ./bench && echo "$packages")
echo "Compiling and testing. The first time, the first result takes some minutes."

if [[ $mode == quick ]]; then
	# Only packages with slow tests get -short, so that "make test-ci" finds the results of the others in Go's cache.
	short=() whole=()
	for folder in "${folders[@]}"; do
		if grep -qE '[.]Slow[(]|testing[.]Short' "$folder"/*_test.go; then short+=("$folder"); else whole+=("$folder"); fi
	done
	run -short "${short[@]}"
	run "${whole[@]}"
	((failed == 0)) || echo "Some tests have failed."
	echo 'These were the quick tests. "make test-ci" runs all.'
	exit "$failed"
fi

run "${folders[@]}"
if [[ $mode == race ]]; then
	[[ $* != ./... ]] || set -- ./internal/partition/wal/journal ./log ./txn
	run -cpu 64 -parallel 4 "$@"
	exit "$failed"
fi

# The remaining runs reuse what has been compiled, and run at the same time.
if [[ -n $(selected ./internal/store/catalog) ]]; then
	start test "${flags[@]}" -tags "$tags" ./internal/store/catalog -direct
fi
if [[ -n $(selected ./log) ]]; then
	start test "${flags[@]}" -tags "$tags" ./log -backed -skip TestVerify_FlippedBits
fi
if [[ $mode == full && $* == ./... ]]; then
	start test -C bench/peers -vet=off -tags few ./...
	start test -C bench/raftstore -vet=off -tags "$tags,few" ./...
fi
mapfile -t seeded < <(selected ./internal/partition/wal/buffer ./internal/cluster/replica ./internal/test/{clustersim,stress,costs})
if [[ $mode == full && ${#seeded[@]} -gt 0 ]]; then
	overlay=$("$go" run ./internal/test/bugs bin/bugs)
	start test -vet=off -count=1 -tags "$tags,plant" -overlay "$overlay" -run Planted "${seeded[@]}"
fi
for job in "${started[@]}"; do
	wait "$job" || failed=1
done
exit "$failed"
