#!/usr/bin/env bash
# write.sh COMMIT VERSION builds that commit, has it write stores, and packs them as
# VERSION-{library,broker,member}-{clean,killed}.tar.gz beside this script.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
commit=$1 version=$2 broker=
work=$(mktemp -d)
trap '[[ -z $broker ]] || kill -9 "$broker"; rm -rf "$work"' EXIT
git -C "$here/../.." archive "$commit" | tar x -C "$work"
cd "$work"

# build NAME compiles NAME.go.txt as a part of that release.
build() {
	mkdir "write-$1"
	cp "$here/$1.go.txt" "write-$1/main.go"
	go build -o "bin/$1" "./write-$1"
}

# pack NAME takes the store, with the time and the boot of the machine in which it was written.
pack() {
	date +%s%3N >time
	tr -d '\n-' </proc/sys/kernel/random/boot_id >boot
	tar c --sort=name --owner=0 --group=0 --numeric-owner time boot data | gzip -9n >"$here/$version-$1.tar.gz"
	rm -r data
}

build library
bin/library data clean
pack library-clean
bin/library data killed || [[ $? -eq 137 ]]
pack library-killed

[[ -d broker ]] || exit 0
build broker
go build -o bin/oncelog ./cmd/oncelog
printf '%s\n' log.retention.hours=24 super.users=User:ANONYMOUS \
	authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer >properties

# serve KIND FLAG... has a broker with these flags filled, and stops it in both ways.
serve() {
	for end in clean:TERM killed:KILL; do
		: >ready
		bin/oncelog serve --data data --listen 127.0.0.1:0 --config properties "${@:2}" >ready &
		broker=$!
		until grep -q ready ready; do
			kill -0 "$broker"
			sleep 0.1
		done
		address=$(grep -o '127.0.0.1:[0-9]*' ready | head -1)
		[[ $1 != member ]] || bin/oncelog cluster status --wait --server "$address"
		bin/broker "$address"
		kill "-${end#*:}" "$broker"
		wait "$broker" || [[ $end == killed:* ]]
		broker=
		pack "$1-${end%:*}"
	done
}

serve broker

[[ -d cluster ]] || exit 0
echo oncelog.cluster.listen=127.0.0.1:0 >>properties # no other node dials the address in the list
serve member --node 1 --cluster 1=127.0.0.1:21699
