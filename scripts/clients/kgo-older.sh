#!/usr/bin/env bash
# franz-go's tests against a broker that looks like an older release of Kafka: without transactions
# v2 and KIP-848, and with the older versions of all requests.
source "$(dirname "$0")/lib/suite.sh"
source "$here/lib/kgo.sh"
older=$(go_program older github.com/twmb/franz-go@v1.22.6 github.com/twmb/franz-go/pkg/kmsg@v1.15.3)

start_broker # it takes its ports first
port=$(free_port "$NODES")
kill_broker TERM
for release in ${RELEASES:-2.5 2.8 3.6}; do
	start_broker --advertise "127.0.0.1:$port"
	proxies=()
	for ((node = 1; node <= NODES; node++)); do
		"$older" -listen "127.0.0.1:$((port + node - 1))" -broker "$(node_address "$node")" -kafka "$release" &
		proxies+=($!)
	done
	BROKER=127.0.0.1:$port RECORDS=20000 kgo -test.timeout 10m ${TESTS:+-test.run "$TESTS"}
	mv "$LOGS/kgo.log" "$LOGS/$release.log"
	sed -i "s,\tTest,\t$release: Test," "$WORK/results"
	kill "${proxies[@]}"
	wait "${proxies[@]}" || true
	kill_broker TERM
done
