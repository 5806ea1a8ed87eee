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
go=${GO:-go} tags=$1 out=$PWD/bin/kernels
shift
PATH=$PATH:/usr/sbin:/sbin

fail() {
	echo "kernels: $1" >&2
	exit 2
}

install_packages() {
	local missing=() as_root=()
	command -v apt-get >/dev/null && [[ $(uname -m) == x86_64 ]] || fail "this script needs Debian on amd64, for the packages of its kernels"
	command -v qemu-system-x86_64 >/dev/null || missing+=(qemu-system-x86)
	command -v mkfs.ext4 >/dev/null || missing+=(e2fsprogs)
	command -v mkfs.xfs >/dev/null || missing+=(xfsprogs)
	command -v depmod >/dev/null || missing+=(kmod)
	command -v xz >/dev/null || missing+=(xz-utils)
	[[ $EUID -eq 0 ]] || as_root=(sudo)
	"${as_root[@]}" apt-get update -qq
	[[ ${#missing[@]} -eq 0 ]] ||
		"${as_root[@]}" env DEBIAN_FRONTEND=noninteractive apt-get install -qq --no-install-recommends "${missing[@]}" >/dev/null
}

# unpack PACKAGE: unpacks a package into $out/PACKAGE without installing it, unless that has been done.
unpack() {
	[[ ! -d $out/$1 ]] || return 0
	(cd "$work" && apt-get -qq -o APT::Sandbox::User="$(id -un)" download "$1" && dpkg -x "$1"_*.deb "$1" && mv "$1" "$out/")
}

# build_root fills $work/root with everything that the machines need, except the kernel's modules.
build_root() {
	local root=$work/root tools libraries
	mkdir -p "$root"/{bin,dev,modules,proc,sys,tmp}
	CGO_ENABLED=0 "$go" test -vet=off -tags "$tags" -ldflags=-w -c -o "$root/" ./internal/test/kernel ./internal/test/kill
	CGO_ENABLED=0 "$go" build -tags "$tags" -ldflags=-w -o "$root/" ./cmd/oncelog
	unpack busybox-static
	cp "$(find "$out/busybox-static" -type f -path '*bin/busybox')" "$root/bin/"
	tools=("$(command -v mkfs.ext4)" "$(command -v mkfs.xfs)")
	mapfile -t libraries < <(ldd "${tools[@]}" | grep -o '/lib[^ ]*' | sort -u)
	cp -L --parents /etc/mke2fs.conf "${tools[@]}" "${libraries[@]}" "$root"
	printf '%s' "${RUN:-}" >"$root/selected"
	cat >"$root/init" <<-'INIT'
		#!/bin/busybox sh
		/bin/busybox --install -s /bin
		export PATH=/usr/sbin:/sbin:/bin HOME=/tmp
		mount -t proc proc /proc && mount -t devtmpfs dev /dev && mount -t sysfs sys /sys && mount -t tmpfs -o size=80% tmpfs /tmp
		ip link set lo up
		for module in /modules/*; do insmod "$module"; done
		echo "Linux $(uname -r)"
		/kernel.test -test.v -test.timeout=25m -test.run="$(cat /selected)" -kernel.run -kernel.command=/oncelog &&
			{ [ -s /selected ] || /kill.test -test.v -test.timeout=15m -test.run='^TestPowerLoss' -kill.power=1s; } &&
			echo "ALL PASSED"
		poweroff -f
	INIT
	chmod +x "$root/init"
}

# boot SERIES: runs the tests on the newest kernel of a series.
boot() {
	local package files release module count=10 log=$out/$1.log
	package=$(apt-cache search --names-only "^linux-image-${1//./[.]}[.].*-cloud-amd64-unsigned\$" | cut -d' ' -f1 | sort -V | tail -1)
	[[ -n $package ]] || fail "the package sources have no cloud kernel of the series $1"
	unpack "$package"
	files=$out/$package release=${package#linux-image-}
	release=${release%-unsigned}
	[[ -e $files/lib ]] || ln -s usr/lib "$files/lib"
	depmod -b "$files" "$release"
	rm -f "$work"/root/modules/*
	while read -r module; do # The numbers keep the order of their dependencies.
		count=$((count + 1))
		xz -dcf "$module" >"$work/root/modules/$count.ko"
	done < <(modprobe -d "$files" -S "$release" --show-depends -a crc32c_generic loop ext4 xfs | awk '$1 == "insmod" && !seen[$2]++ {print $2}')
	(cd "$work/root" && find . | bin/busybox cpio -o -H newc 2>/dev/null) >"$work/initrd"

	echo "== Linux $release"
	timeout 45m qemu-system-x86_64 -accel "${ACCEL:-tcg}" -cpu max -smp 2 -m 4096 -nic none -display none -monitor none -serial stdio -no-reboot \
		-kernel "$files/boot/vmlinuz-$release" -initrd "$work/initrd" -append 'console=ttyS0 loglevel=0 panic=-1' </dev/null 2>&1 |
		sed -u 's/\r//' | tee "$log" | grep --line-buffered -E '^ *--- |^panic' || true
	grep -q '^ALL PASSED' "$log" || { echo "kernels: the tests have failed on Linux $release; see $log" >&2 && failed=1; }
}

install_packages
mkdir -p "$out"
work=$(mktemp -d "$out/work.XXXXXX")
trap 'rm -rf "$work"' EXIT
build_root
failed=0
for series; do boot "$series"; done
exit "$failed"
