#!/usr/bin/env bash
# Boots the host's systemd in QEMU with the supplied units, and runs systemd-checks.sh there ("make systemd").
#
#   scripts/systemd.sh TAGS KERNEL_SERIES
#
# qemu.sh says what it needs. The output of the machine stays in bin/kernels/systemd.log.
set -euo pipefail

cd "$(dirname "$0")/.."
# shellcheck source=scripts/qemu.sh
source scripts/qemu.sh

prepare systemctl=systemd
units=$root/etc/systemd/system
mkdir -p "$units/oncelog.service.d" "$root"/{etc/default,run,usr/local/bin,var/lib,var/tmp}
"${GO:-go}" build -tags "$1" -ldflags=-w -o "$work/" ./cmd/oncelog
add_programs "$work/oncelog" bash systemctl /lib/systemd/systemd{,-executor} # Only newer versions have the executor.
mv "$root$work/oncelog" "$root/usr/local/bin/"
cp cmd/oncelog/deploy/oncelog.{service,socket} "$units"
cp scripts/systemd-checks.sh "$root"
echo '127.0.0.1 localhost' >"$root/etc/hosts"
echo 'ID=test' >"$root/etc/os-release"
printf '[Manager]\nShowStatus=no\n' >"$root/etc/systemd/system.conf"
printf '[Service]\nStandardOutput=append:/broker.log\n' >"$units/oncelog.service.d/log.conf" # There is no journal.

# These are the targets that the units rely on, without the services of a distribution.
printf '[Unit]\nDefaultDependencies=no\n' | tee "$units"/{sysinit,sockets}.target >/dev/null
printf '[Unit]\nDefaultDependencies=no\nWants=sockets.target\nAfter=sockets.target\n' >"$units/basic.target"
printf '[Unit]\nRequires=basic.target\nWants=checks.service\n' >"$units/multi-user.target"
printf '[Service]\nStandardOutput=tty\nExecStart=bash /systemd-checks.sh\nExecStopPost=/bin/poweroff -f\n' >"$units/checks.service"
systemctl --quiet --root "$root" enable oncelog

# The sandbox of the service cannot be built on the kernel's initial file system, so the files move to a tmpfs.
cat >"$root/init" <<'INIT'
#!/bin/busybox sh
/bin/busybox --install -s /bin
mkdir /new && mount -t tmpfs -o mode=755 tmpfs /new
cp -a $(ls -d /* | grep -vx /new) /new
exec switch_root /new /lib/systemd/systemd --unit=multi-user.target
INIT
chmod +x "$root/init"

unpack_kernel "$2"
run_machine 10m "$out/systemd.log" -m 1024
