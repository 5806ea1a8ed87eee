#!/usr/bin/env bash
# Runs tests for arm64 ("make test-arm64"), natively on an arm64 machine and otherwise
# in the user-mode emulation of qemu. It runs the quick tests of the engine, and the
# crash model with 1000 fixed and HISTORIES (500) random histories.
#
#   scripts/arm64.sh TAGS
#
# If the emulator is missing, root on a system with apt installs it. Otherwise the script
# prints what to install and exits with status 2. Emulation does not show a weaker memory
# order than that of the host, nor differences between kernels in files and mappings.
set -euo pipefail

cd "$(dirname "$0")/.."
go=${GO:-go}
tags=$1
histories=${HISTORIES:-500}
packages=(./internal/test/store ./log ./txn . ./batch ./index ./internal/store/catalog ./internal/basics/{claim,crc32c}
	./internal/partition/{checkpoint,producerstate,topic,wal,wal/buffer,wal/journal})

# These tests cause a fault in a mapped file. The emulator does not report its address reliably, so the code cannot
# recognize its own mapping.
faulting=(TemporaryFileFails Slots_{DeviceFull,CutOnFullDevice,TruncatedFile} {Value,Batch,Header}Faults OutlivesAFault
	FaultOfTheProgram Scan_{FileIsCut,FileCutMeanwhile,DeviceFails} UsedOutsideOfView AppendReplica_FromView
	EndsBeforeLostMarker Decompress_AfterFault)

# These tests start their own program again, which the kernel of another architecture cannot run.
starting=(UnderQueueLockEndsTheProcess)

# find_emulator prints the path of the emulator.
find_emulator() { command -v qemu-aarch64-static || command -v qemu-aarch64; }

install_emulator() {
	if [[ $(id -u) -ne 0 ]] || ! command -v apt-get >/dev/null; then
		echo "arm64: qemu-aarch64 is missing: install the package qemu-user-static (Debian, Ubuntu, Fedora) or qemu-user" >&2
		exit 2
	fi
	echo "== install qemu-user-static"
	flock --close /var/lib/apt apt-get -qq update
	DEBIAN_FRONTEND=noninteractive flock --close /var/lib/apt apt-get -qq install -y --no-install-recommends qemu-user-static >/dev/null
}

exec_flags=()
if [[ $("$go" env GOHOSTARCH) != arm64 ]]; then
	find_emulator >/dev/null || install_emulator
	exec_flags=(-exec "$(find_emulator)" -skip "$(IFS='|' && echo "${faulting[*]}|${starting[*]}")")
fi
export GOARCH=arm64 CGO_ENABLED=0

run() { "$go" test -count=1 -tags "$tags" -timeout 40m "${exec_flags[@]}" "$@"; }

echo "== packages"
run -short "${packages[@]}"
echo "== the crash model"
run -v -run '^TestHistories$' ./internal/test/sim -sim.histories="$histories"
