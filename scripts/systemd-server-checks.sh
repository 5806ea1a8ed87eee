#!/usr/bin/env bash
# Checks the supplied units on the server of systemd.sh, whose disk and address come late. Do not run it elsewhere.
set -u
export PATH=/usr/local/bin:/usr/bin:/bin
# shellcheck source=scripts/checks.sh
source /checks.sh

units=/etc/systemd/system
data=/var/lib/private/oncelog
address=192.0.2.5
admin=(--server "$address:9093" --client-config /etc/oncelog/admin.properties)
records=0 # that the broker has acknowledged

diagnose() {
	systemctl --no-pager status oncelog.service oncelog.socket "$data"
	systemctl --no-pager list-jobs
	cat /broker.log
}

is() { [[ $(systemctl show --value --property SubState "$1") == "$2" ]]; }

# waits_for_disk gives the broker time to start without its disk.
waits_for_disk() {
	eventually is oncelog.socket listening && sleep 5 && is oncelog.service dead && [[ -z $(ls -A $data) ]]
}

disk_comes() { touch /run/disk-ready && eventually is oncelog.service running && [[ -e /disk/.lock ]]; }

address_comes() { ip address add "$address/32" dev lo && keeps_records; }

# keeps_records adds a record, and reports whether the broker has all that it has acknowledged.
keeps_records() {
	records=$((records + 1))
	exits 0 '' oncelog produce --topic orders "${admin[@]}" <<<"$records" &&
		exits 0 "^$(seq $records)\$" oncelog consume --topic orders --format '%v\n' "${admin[@]}"
}

needs_password() {
	grep -v '^sasl' /etc/oncelog/admin.properties | sed s/SASL_SSL/SSL/ >/tmp/anonymous.properties
	! oncelog consume --topic orders --server "$address:9093" --client-config /tmp/anonymous.properties --timeout 10s &>/dev/null
}

# boots NAME: checks a boot that has begun without the disk and the address.
boots() {
	check "$1 waits for its disk, with the socket open" waits_for_disk
	check "$1 starts on its disk, without a time server" disk_comes
	check "$1 serves at its address, with its key and all records" address_comes
	check "$1 needs a password" needs_password
	check "$1 has closed the port without a password" exits 1 '' connects 127.0.0.1 9092
}

# begin_boot stops what a boot starts, takes the disk and the address away, and starts the units as a boot does.
begin_boot() {
	systemctl stop oncelog.socket oncelog.service "$data" slow-disk.service
	rm /run/disk-ready
	ip address del "$address/32" dev lo
	systemctl start --no-block multi-user.target
}

start() { systemctl daemon-reload && systemctl reset-failed && systemctl start oncelog; }

install -d -m 700 /var/lib/private $data
boots "a server"

mount -t tmpfs tmpfs $data
check "/health reports a mount that hides the data" eventually exits 0 '503.*hidden' health
check "the hidden broker refuses records" exits 2 'has taken the path' oncelog produce --topic orders --timeout 10s "${admin[@]}" <<<lost
systemctl stop oncelog
umount $data
start
check "the records are back without that mount" keeps_records

mkdir /backup
check "the running broker is backed up" exits 0 copied oncelog backup /var/lib/oncelog /backup/today
check "the backup is as private as its store" exits 0 '^700$' stat -c %a /backup/today
systemctl stop oncelog
check "the guide restores it onto the disk" exits 0 copied follow /backup.md /backup/replaced
start
check "the broker serves the restored store" keeps_records

systemctl stop oncelog
mkdir /tmp/aside
mv $units/oncelog.service.d/guide.conf /tmp/aside/service
mv $units/oncelog.socket.d/guide.conf /tmp/aside/socket
check "a start without the drop-ins is refused" exits 1 '' start
check "the error names the authorizer" grep -q 'without authorizer.class.name' /broker.log
systemctl stop oncelog.socket oncelog.service
mv /tmp/aside/service $units/oncelog.service.d/guide.conf
mv /tmp/aside/socket $units/oncelog.socket.d/guide.conf
start
check "the broker serves with its drop-ins again" keeps_records

# The units become those of release 0.8.0, in which the operator has edited the command line and the address.
systemctl stop oncelog
rm $units/oncelog.{service,socket}.d/guide.conf
printf '%s\n' "listeners=SASL_SSL://$address:9093" ssl.keystore.location=/run/credentials/oncelog.service/broker.pem >>/etc/oncelog/server.properties
sed -i -e '/^RequiresMountsFor=/d; /^After=time-set/d; /^StateDirectoryMode=/d; s/--default-listen localhost:/--default-listen :/' \
	-e 's|^ExecStart=.*|& --config /run/credentials/oncelog.service/server.properties|' \
	-e '/^Type=/a LoadCredential=server.properties:/etc/oncelog/server.properties' \
	-e '/^Type=/a LoadCredential=broker.pem:/etc/oncelog/broker.pem' $units/oncelog.service
sed -i "/^StopWhenUnneeded=/d; /^FreeBind=/d; s/^ListenStream=.*/ListenStream=$address:9093/" $units/oncelog.socket
printf '[Install]\nWantedBy=sockets.target\n' >>$units/oncelog.socket
systemctl enable oncelog.socket
start
check "the edited units of an earlier release work" keeps_records
check "the step of release 0.9.0 works" follow /changelog StopWhenUnneeded
check "the step of release 0.10.0 works" follow /changelog FreeBind
check "the step of release 0.11.0 works" follow /changelog StateDirectoryMode
check "the broker serves on after these steps" keeps_records
systemctl stop oncelog
check "a stop now closes the socket" eventually is oncelog.socket dead
begin_boot
boots "an upgraded server"
check "its data directory is closed" exits 0 '^700$' stat -c %a $data

# These are the other rows of the guide's table.
systemctl stop oncelog
install -d /srv/history
printf '[Service]\nEnvironment=KAFKA_SSL_KEYSTORE_LOCATION=/etc/oncelog/broker.pem\nRestart=no\n' >$units/oncelog.service.d/more.conf
start
check "the error for a key that only root can read names the guide" grep -q 'runs in a sandbox' /broker.log
echo 'oncelog:x:900:900::/:/bin/false' >>/etc/passwd
printf 'oncelog:x:900:\noncelog-tls:x:901:\n' >>/etc/group
chown 900:900 /srv/history
install -m 640 -g 901 /etc/oncelog/broker.pem /etc/oncelog/renewed.pem
cat >$units/oncelog.service.d/more.conf <<UNIT
[Unit]
RequiresMountsFor=/srv/history
[Service]
ReadWritePaths=/srv/history
SupplementaryGroups=oncelog-tls
Environment=KAFKA_ONCELOG_TIER=file:///srv/history KAFKA_SSL_KEYSTORE_LOCATION=/etc/oncelog/renewed.pem
UNIT
check "the broker starts with a permanent user" start
check "it reads a certificate through a group, and has all records" keeps_records
check "it writes to another directory" eventually exits 0 . find /srv/history -type f -user 900

echo "ALL PASSED"
