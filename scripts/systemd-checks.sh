#!/usr/bin/env bash
# Checks the supplied units in the virtual machine of systemd.sh. It stops and kills the broker, so do not run it elsewhere.
set -u
export PATH=/usr/local/bin:/usr/bin:/bin
# shellcheck source=scripts/checks.sh
source /checks.sh

diagnose() {
	systemctl --no-pager status oncelog.service oncelog.socket
	cat /broker.log
}

property() { systemctl show --value --property "$1" oncelog; }

# reaches STATE: waits until the service is in that state.
reaches() {
	for _ in {1..120}; do
		[[ $(property SubState) != "$1" ]] || return 0
		sleep 1
	done
	return 1
}

# socket prints the inode of the socket that listens on port 9092, if there is one.
socket() { awk '$2 ~ /:2384$/ && $4 == "0A" {print $10}' /proc/net/tcp /proc/net/tcp6; }

# stays_stopped gives the client time to start the broker again.
stays_stopped() {
	sleep 2
	[[ $(property ActiveState) =~ ^(inactive|failed)$ && -z $(socket) ]]
}

# stops UNIT...: reports whether "systemctl stop" has a lasting effect.
stops() { systemctl stop "$@" && stays_stopped; }

serves() { oncelog topic list --server localhost:9092 >/dev/null; }

# starts also resets the count of starts, which systemd limits.
starts() { systemctl reset-failed && systemctl start oncelog && serves; }

# keeps_socket COMMAND...: reports whether the command leads to a new broker on the same socket.
keeps_socket() {
	local before pid
	before=$(socket) pid=$(property MainPID)
	"$@" || return 1
	while [[ -e /proc/$pid ]]; do sleep 0.5; done
	reaches running && serves && [[ -n $before && $(socket) == "$before" ]]
}

# override SETTING...: replaces the additional settings of the service.
override() {
	printf '%s\n' '[Service]' "$@" >/etc/systemd/system/oncelog.service.d/override.conf
	systemctl daemon-reload
	systemctl reset-failed
}

systemctl --version
while sleep 0.5; do { : <>/dev/tcp/127.0.0.1/9092; } 2>/dev/null; done &

check "the broker starts at boot" reaches running
check "the machine gets another address" ip address add 192.0.2.5/32 dev lo
check "the broker listens on this machine only" only_local 9092 9644
check "a restart keeps the socket" keeps_socket systemctl restart oncelog
check "a crash keeps the socket" keeps_socket systemctl kill --signal KILL oncelog
check "a SIGTERM from elsewhere keeps the socket" keeps_socket systemctl kill --signal TERM oncelog
check "a stop lasts" stops oncelog
check "a start follows a stop" starts
systemctl stop oncelog
check "a start follows a stop at once" starts

systemctl stop oncelog
override 'ExecStartPre=/bin/sleep 1000'
systemctl start --no-block oncelog
check "the startup hangs" reaches start-pre
sleep 1
check "a stop during the startup lasts" stops oncelog

override 'ExecStart=' 'ExecStart=/bin/false' 'RestartSec=1h'
systemctl start --no-block oncelog
check "the broker fails, and waits for its restart" reaches auto-restart
check "a stop between two restarts lasts" stops oncelog

override 'ExecStart=' 'ExecStart=/bin/false' '[Unit]' 'StartLimitIntervalSec=1h'
systemctl start --no-block oncelog
check "systemd gives up on a broker that keeps failing" reaches failed
check "a stop of a failed broker lasts" stops oncelog
override
check "a start follows a failure" starts

# Releases up to 0.8.0 have enabled the socket, and the link remains when their units are replaced.
mkdir /etc/systemd/system/sockets.target.wants
ln -s /etc/systemd/system/oncelog.socket /etc/systemd/system/sockets.target.wants/
systemctl daemon-reload
systemctl stop oncelog
check "with an enabled socket, the client starts the broker again" reaches running
check "with an enabled socket, a stop of both units lasts" stops oncelog.socket oncelog.service
check "a start follows a stop of both units" starts
systemctl disable oncelog.socket
check "the socket can be disabled under a running broker" serves
check "a stop lasts once the socket is disabled" stops oncelog

check "the earlier command for the installation works" systemctl enable --now oncelog.socket oncelog.service
check "a stop lasts after that command" stops oncelog

mkdir /etc/systemd/system/oncelog.socket.d
printf '%s\n' '[Socket]' ListenStream= ListenStream=9092 >/etc/systemd/system/oncelog.socket.d/open.conf
override Restart=no
check "an open socket without the broker's properties is refused" exits 1 '' systemctl start oncelog
check "the error says what to set" grep -q 'give the property listeners and ListenStream' /broker.log
systemctl stop oncelog.socket oncelog.service

# The units of release 0.11.0 have these addresses.
rm /etc/systemd/system/oncelog.socket.d/open.conf
sed -i 's/^ListenStream=.*/ListenStream=9092/; s/--default-listen localhost:/--default-listen :/' /etc/systemd/system/oncelog.{service,socket}
override
check "the units of an earlier release start" starts
check "they stay open to the network" exits 0 '' oncelog topic list --server 192.0.2.5:9092

echo "ALL PASSED"
