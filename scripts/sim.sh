#!/usr/bin/env bash
# Runs the simulators ("make sim"). It goes on after a failure, and ends with a table.
#
#   scripts/sim.sh TAGS TIME
#
# The simulators share TIME, such as 90s or 1h30m, for their random histories. Compiling, the fixed histories and the
# search for the seeded bugs add to it. The Makefile explains SEED, SIMBUGS, SHARE, OVERLAP and MANYCORES.
set -euo pipefail

cd "$(dirname "$0")/.."
go=${GO:-go}
tags=$1
export GOGC=${GOGC:-400} GOMEMLIMIT=${GOMEMLIMIT:-2GiB}

if [[ ! $2 =~ ^(0|(([0-9]+)h)?(([0-9]+)m)?(([0-9]+)s)?)$ ]]; then
	echo "sim: SIMTIME is $2; use whole hours, minutes and seconds, such as 90s or 1h30m" >&2
	exit 2
fi
seconds=$((10#0${BASH_REMATCH[3]} * 3600 + 10#0${BASH_REMATCH[5]} * 60 + 10#0${BASH_REMATCH[7]}))

# Each row has a package and its flags. PART stands for its part of the time.
paths="-share.bytes=${SHARE:-0} -overlap=${OVERLAP:-0} -many.cores=${MANYCORES:-0}"
simulators=(
	"./internal/test/sim -sim.duration=PART $paths"
	"./internal/test/txnsim -txnsim.duration=PART $paths"
	"./internal/test/queuesim -queuesim.duration=PART $paths"
	"./internal/test/producersim -producersim.duration=PART"
	"./internal/test/pipelinesim -pipelinesim.duration=PART"
	"./internal/test/schedulesim -schedulesim.duration=PART"
	"./internal/test/tiersim -tiersim.duration=PART"
	"./internal/test/clustersim -clustersim.duration=PART -clustersim.sites.duration=PART -clustersim.stories=$((1 + seconds / 240)) -overlap=${OVERLAP:-0}"
	"./internal/cluster/replica -run Histories -seed=${SEED:-$(date +%s)} -seeds=$((20 + seconds / 4))"
	"./broker/internal/membership -run Histories -group.duration=PART"
)
part=$((seconds * 1000 / ${#simulators[@]}))ms

# check WHAT PACKAGE ARGUMENT...: runs go test, and adds a row to the table.
rows=(PACKAGE CHECK SECONDS RESULT)
failed=0
check() {
	local began=$SECONDS result=passed
	if [[ $1 != histories && ${SIMBUGS:-1} == 0 ]]; then
		rows+=("$2" "$1" 0 "not run (SIMBUGS=0)")
		return
	fi
	echo "go test ${*:2}"
	if ! "$go" test -vet=off -timeout 0 "${@:2}"; then
		result=FAILED
		failed=1
	fi
	rows+=("$2" "$1" $((SECONDS - began)) "$result")
}

for simulator in "${simulators[@]}"; do
	read -ra words <<<"${simulator//PART/$part}"
	check histories "${words[0]}" -count=1 -tags "$tags" "${words[@]:1}"
done

seeded=(-tags "$tags plant allcases" -overlay "$(pwd -P)/bin/bugs/overlay.json")
for package in "${simulators[@]%% *}" ./internal/cluster/raftlog ./internal/partition/wal/buffer; do
	check "seeded bugs" "$package" "${seeded[@]}" -run Planted
done
# Random histories of a cluster need many minutes to find the bugs that its stories have just found.
if ((seconds >= 30 * 60)); then
	check "bugs at random" ./internal/test/clustersim "${seeded[@]}" -run Planted_Histories -clustersim.allbugs
fi

echo
printf '%-32s  %-14s  %7s  %s\n' "${rows[@]}"
exit "$failed"
