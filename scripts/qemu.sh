# Functions for the scripts that boot a virtual machine on Debian 12 for amd64. The machine has no network and no
# disk of the host. QEMU emulates the processor, which works everywhere; ACCEL=kvm is faster.

PATH=$PATH:/usr/sbin:/sbin
out=$PWD/bin/kernels

fail() {
	echo "${0##*/}: $1" >&2
	exit 2
}

# prepare COMMAND=PACKAGE...: installs QEMU and the packages whose commands are missing. It then creates $root, the
# root directory of the machine, with busybox in it.
prepare() {
	local need missing=() as_root=()
	[[ -n $(command -v apt-get) && $(uname -m) == x86_64 ]] || fail "this script needs Debian on amd64, for the packages of its kernels"
	for need in qemu-system-x86_64=qemu-system-x86 "$@"; do
		command -v "${need%=*}" >/dev/null || missing+=("${need#*=}")
	done
	[[ $EUID -eq 0 ]] || as_root=(sudo)
	flock --close /var/lib/apt "${as_root[@]}" apt-get update -qq
	[[ ${#missing[@]} -eq 0 ]] ||
		flock --close /var/lib/apt "${as_root[@]}" env DEBIAN_FRONTEND=noninteractive apt-get install -qq --no-install-recommends "${missing[@]}" >/dev/null

	mkdir -p "$out"
	work=$(mktemp -d "$(realpath "$out")/work.XXXXXX") # systemctl --root refuses a path with a symbolic link.
	trap 'rm -rf "$work"' EXIT
	root=$work/root
	mkdir -p "$root"/{bin,dev,proc,sys,tmp}
	unpack busybox-static
	cp "$(find "$out/busybox-static" -type f -path '*bin/busybox')" "$root/bin/"
}

# unpack PACKAGE: unpacks a package into $out/PACKAGE without installing it, unless that has been done.
unpack() {
	[[ ! -d $out/$1 ]] || return 0
	(cd "$work" && apt-get -qq -o APT::Sandbox::User="$(id -un)" download "$1" && dpkg -x "$1"_*.deb "$1" && mv "$1" "$out/")
}

# add_programs COMMAND...: copies programs of the host and their libraries to the same paths in $root.
add_programs() {
	local programs libraries
	mapfile -t programs < <(command -v "$@")
	mapfile -t libraries < <(ldd "${programs[@]}" | grep -oP '\s\K/\S+' | sort -u)
	cp -L --parents "${programs[@]}" "${libraries[@]}" "$root"
}

# unpack_kernel SERIES: unpacks the newest kernel of a series into $files, and sets $release to its name.
unpack_kernel() {
	local package
	package=$(apt-cache search --names-only "^linux-image-${1//./[.]}[.].*-cloud-amd64-unsigned\$" | cut -d' ' -f1 | sort -V | tail -1)
	[[ -n $package ]] || fail "the package sources have no cloud kernel of the series $1"
	unpack "$package"
	files=$out/$package release=${package#linux-image-}
	release=${release%-unsigned}
}

# run_machine TIMEOUT LOG QEMU_FLAG...: boots the unpacked kernel, which runs $root/init. It fails unless the machine
# prints "ALL PASSED".
run_machine() {
	local log=$2
	(cd "$root" && find . | bin/busybox cpio -o -H newc 2>/dev/null) >"$work/initrd"
	echo "== Linux $release"
	timeout "$1" qemu-system-x86_64 -accel "${ACCEL:-tcg}" -cpu max "${@:3}" -nic none -display none -monitor none -serial stdio -no-reboot \
		-kernel "$files/boot/vmlinuz-$release" -initrd "$work/initrd" -append 'console=ttyS0 loglevel=0 panic=-1' </dev/null 2>&1 |
		sed -u 's/\r//' | tee "$log" | grep --line-buffered -E '^ *--- |^panic' || true
	grep -q '^ALL PASSED' "$log" || { echo "${0##*/}: the tests have failed on Linux $release; see $log" >&2 && return 1; }
}
