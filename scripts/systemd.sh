#!/usr/bin/env bash
# Boots the host's systemd in QEMU with the supplied units ("make systemd"). A plain machine runs systemd-checks.sh, and
# a server with a late disk, a key, a fixed address and drop-ins runs systemd-server-checks.sh.
#
#   scripts/systemd.sh TAGS KERNEL_SERIES
#
# qemu.sh says what it needs. The output of the machines stays in bin/kernels/systemd*.log.
set -euo pipefail

cd "$(dirname "$0")/.."
# shellcheck source=scripts/qemu.sh
source scripts/qemu.sh
# shellcheck source=scripts/checks.sh
source scripts/checks.sh

prepare systemctl=systemd openssl=openssl
units=$root/etc/systemd/system
mkdir -p "$units/oncelog.service.d" "$root"/{etc/default,run,usr/local/bin,var/lib,var/tmp}
"${GO:-go}" build -tags "$1" -ldflags=-w -o "$work/" ./cmd/oncelog
add_programs "$work/oncelog" bash install mount umount systemctl /lib/systemd/systemd{,-executor} # Only newer versions have the executor.
mv "$root$work/oncelog" "$root/usr/local/bin/"
cp cmd/oncelog/deploy/oncelog.{service,socket} "$units"
cp scripts/{checks,systemd-checks,systemd-server-checks}.sh "$root"
cat CHANGELOG.md docs/changelog-earlier.md >"$root/changelog"
sed 's/^ *//' docs/how-to/backup.md >"$root/backup.md" # Its commands stand in a list.
printf '%s\n' '127.0.0.1 localhost' '192.0.2.5 log1.example' >"$root/etc/hosts"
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

# The server has the drop-ins of the guide, and secrets that only root can read.
secrets=$root/etc/oncelog
mkdir -p "$secrets" "$root/disk" "$units/oncelog.socket.d"
block docs/how-to/deploy.md ExecStart= >"$units/oncelog.service.d/guide.conf"
block docs/how-to/deploy.md ListenStream= >"$units/oncelog.socket.d/guide.conf"
secure_files docs/how-to/secure.md "$secrets" /etc/oncelog
echo oncelog.topics=orders >>"$secrets/server.properties"

# Its disk comes when the checks say so, and no other unit waits for it, as with nofail. Its time server never answers.
early() { printf '%s\n' '[Unit]' DefaultDependencies=no "${@:2}" >"$units/$1"; }
early slow-disk.service '[Service]' Type=oneshot "ExecStart=/bin/sh -c 'until [ -e /run/disk-ready ]; do sleep 1; done'"
early var-lib-private-oncelog.mount {Requires,After}=slow-disk.service '[Mount]' What=/disk Where=/var/lib/private/oncelog Options=bind
early no-time.service '[Service]' Type=oneshot 'ExecStart=/bin/sleep 1d'
early time-sync.target {Wants,After}=no-time.service
echo 'Wants=var-lib-private-oncelog.mount time-sync.target' >>"$units/multi-user.target"
sed -i s/systemd-checks/systemd-server-checks/ "$units/checks.service"
run_machine 10m "$out/systemd-server.log" -m 1024
