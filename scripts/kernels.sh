#!/usr/bin/env bash
# Boots Debian's kernels in QEMU, and runs the tests of failed syncs, full disks and power losses in
# each of them ("make kernels"). The virtual machines have no network and no disk of the host.
#
#   scripts/kernels.sh TAGS SERIES...
#
# It needs Debian 12 on amd64, whose archive has the series 6.1 and 6.12, and installs the missing
# packages. RUN is a regular expression that selects tests of internal/test/kernel, and leaves out the
# long test of power losses. QEMU emulates the processor, which works everywhere; ACCEL=kvm is faster.
# The output of each machine stays in bin/kernels/SERIES.log.
set -euo pipefail

cd "$(dirname "$0")/.."
go=${GO:-go} tags=$1
shift
# shellcheck source=scripts/qemu.sh
source scripts/qemu.sh

# build_root fills $root with everything that the machines need, except the kernel's modules.
build_root() {
	mkdir "$root/modules"
	CGO_ENABLED=0 "$go" test -vet=off -tags "$tags" -ldflags=-w -c -o "$root/" ./internal/test/kernel ./internal/test/kill
	CGO_ENABLED=0 "$go" build -tags "$tags" -ldflags=-w -o "$root/" ./cmd/oncelog
	add_programs mkfs.ext4 mkfs.xfs
	cp --parents /etc/mke2fs.conf "$root"
	printf '%s' "${RUN:-}" >"$root/selected"
	cat >"$root/init" <<-'INIT'
		#!/bin/busybox sh
		/bin/busybox --install -s /bin
		export PATH=/usr/sbin:/sbin:/bin HOME=/tmp
		mount -t proc proc /proc && mount -t devtmpfs dev /dev && mount -t sysfs sys /sys && mount -t tmpfs -o size=80% tmpfs /tmp
		ip link set lo up
		for module in /modules/*; do insmod "$module"; done
		echo "Linux $(uname -r)"
		/kernel.test -test.v -test.timeout=30m -test.run="$(cat /selected)" -kernel.run -kernel.command=/oncelog &&
			{ [ -s /selected ] || /kill.test -test.v -test.timeout=25m -test.run='^TestPowerLoss' -kill.power=1s; } &&
			echo "ALL PASSED"
		poweroff -f
	INIT
	chmod +x "$root/init"
}

# boot SERIES: runs the tests on the newest kernel of a series.
boot() {
	local module count=10
	unpack_kernel "$1"
	[[ -e $files/lib ]] || ln -s usr/lib "$files/lib"
	depmod -b "$files" "$release"
	rm -f "$root"/modules/*
	while read -r module; do # The numbers keep the order of their dependencies.
		count=$((count + 1))
		xz -dcf "$module" >"$root/modules/$count.ko"
	done < <(modprobe -d "$files" -S "$release" --show-depends -a crc32c_generic loop ext4 xfs | awk '$1 == "insmod" && !seen[$2]++ {print $2}')
	run_machine 58m "$out/$1.log" -smp 2 -m 4096 || failed=1
}

prepare mkfs.ext4=e2fsprogs mkfs.xfs=xfsprogs depmod=kmod xz=xz-utils
build_root
failed=0
for series; do boot "$series"; done
exit "$failed"
