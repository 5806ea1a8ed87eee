#!/usr/bin/env bash
# write.sh COMMIT VERSION [KIND] builds that commit, has it write stores, and packs them as
# VERSION-{library,log,prepared,tiered,queue,timers,workers,broker,member,cluster,bulk,standby}-{clean,killed}.tar.gz in the directory of this script.
# With a KIND it writes only that one of them.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
commit=$1 version=$2 kind=${3:-} brokers=()
work=$(mktemp -d)
trap '[[ ${#brokers[@]} -eq 0 ]] || kill -9 "${brokers[@]}"; rm -rf "$work"' EXIT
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

wanted() { [[ -z $kind || $kind == "$1" ]]; }

# embed NAME runs a program that embeds the store, and lets it end in both ways.
embed() {
	build "$1"
	"bin/$1" data clean
	pack "$1-clean"
	"bin/$1" data killed || [[ $? -eq 137 ]]
	pack "$1-killed"
}

! wanted library || embed library
if wanted log && [[ -f log/open.go ]]; then embed log; fi
if wanted prepared && [[ -d txn/sqltx ]]; then embed prepared; fi
if wanted tiered && [[ -f tier.go ]]; then embed tiered; fi
if wanted queue && [[ -f queue.go ]]; then embed queue; fi
if wanted timers && [[ -f timers.go ]]; then embed timers; fi
if wanted workers && [[ -f transaction_tables.go ]]; then embed workers; fi
[[ ! $kind =~ ^(library|log|prepared|tiered|queue|timers|workers)$ ]] || exit 0

[[ -d broker ]] || exit 0
build broker
go build -o bin/oncelog ./cmd/oncelog
printf '%s\n' log.retention.hours=24 super.users=User:ANONYMOUS \
	authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer >properties

# start DIR FLAG... starts a broker, and sets address to that for its clients.
start() {
	: >ready
	bin/oncelog serve --data "$1" --listen 127.0.0.1:0 --config properties "${@:2}" >ready &
	brokers+=($!)
	until [[ -s ready ]]; do
		kill -0 $!
		sleep 0.1
	done
	address=$(grep -o '127.0.0.1:[0-9]*' ready | head -1)
}

# stop clean|killed ends all brokers.
stop() {
	local pid
	[[ $1 == clean ]] || kill -KILL "${brokers[@]}"
	for pid in "${brokers[@]}"; do
		[[ $1 == killed ]] || kill -TERM "$pid"
		wait "$pid" || [[ $1 == killed ]]
	done
	brokers=()
}

# serve KIND FLAG... fills a broker with these flags, and stops it in both ways.
serve() {
	for end in clean killed; do
		start data "${@:2}"
		[[ $1 != member ]] || bin/oncelog cluster status --wait --server "$address"
		bin/broker "$address"
		stop "$end"
		pack "$1-$end"
	done
}

! wanted broker || serve broker

[[ -d cluster ]] || exit 0

# start_three starts a cluster in which node 1 leads.
start_three() {
	mkdir data
	for node in 3 2 1; do # the test needs these ports too, since the nodes store them
		KAFKA_LOG_CLEANER_BACKOFF_MS=200 start "data/n$node" --node "$node" --cluster 1=127.0.0.1:26391,2=127.0.0.1:26392,3=127.0.0.1:26393
	done
	bin/oncelog cluster status --wait --server "$address"
	bin/oncelog cluster lead 1 --server "$address"
}

# Eight records of 900,000 equal letters each, which the Raft logs should not have. That needs ext4 or XFS on a fast disk.
if wanted bulk && [[ -d internal/cluster/pins ]]; then
	for end in clean killed; do
		start_three
		bin/oncelog topic create bulk --partitions 1 --server "$address"
		for letter in A B C D E F G H; do
			head -c 900000 /dev/zero | tr '\0' "$letter" | bin/oncelog produce --topic bulk --server "$address"
		done
		bin/oncelog cluster status --wait --server "$address"
		stop "$end"
		if grep -rl HHHHHHHHHHHHHHHH data/n*/oncelog.raft; then
			echo "write.sh: these files have the last record, so it was written twice" >&2
			exit 1
		fi
		pack "bulk-$end"
	done
fi

# A sole voter and its standby, which has all records.
if wanted standby && [[ -f cluster/failover.go ]]; then
	for end in clean killed; do
		mkdir data
		start data/n1 --node 1 --cluster 1=127.0.0.1:26391
		voter=$address
		bin/oncelog cluster status --wait --server "$voter"
		bin/oncelog cluster add 2=127.0.0.1:26392 --standby --server "$voter"
		start data/n2 --node 2 --cluster 1=127.0.0.1:26391,2=127.0.0.1:26392
		bin/broker "$voter"
		sleep 12 # The standby saves its lag every ten seconds.
		stop "$end"
		pack "standby-$end"
	done
fi

if wanted cluster; then
	build cluster
	for end in clean killed; do
		start_three
		bin/cluster "$address"
		if [[ $end == killed ]]; then # node 3 misses the rest
			kill -KILL "${brokers[0]}"
			brokers=("${brokers[@]:1}")
		fi
		bin/broker "$address"
		stop "$end"
		pack "cluster-$end"
	done
fi

echo oncelog.cluster.listen=127.0.0.1:0 >>properties # no other node dials the address in the list
! wanted member || serve member --node 1 --cluster 1=127.0.0.1:21699
