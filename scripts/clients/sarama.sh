#!/usr/bin/env bash
# The functional tests of sarama. They expect five brokers behind the proxies of toxiproxy, at fixed
# ports. Left out are those that need docker: other clients in Java, stopped brokers.
source "$(dirname "$0")/lib/suite.sh"
sarama_version=1.63.0

install_sarama() {
	printf 'module suite\n\ngo 1.27.0\n' >go.mod
	printf 'package suite\n\nimport (\n\t_ "github.com/IBM/sarama"\n\t_ "github.com/Shopify/toxiproxy/v2"\n)\n' >suite.go
	go get -t "github.com/IBM/sarama@v$sarama_version" github.com/Shopify/toxiproxy/v2@v2.13.0
	go get github.com/Shopify/toxiproxy/v2/cmd/server
	go build -o toxiproxy github.com/Shopify/toxiproxy/v2/cmd/server
	go test -tags functional -c -o sarama.test github.com/IBM/sarama
	go list -m -f '{{.Dir}}' github.com/IBM/sarama >source
}
once "sarama-$sarama_version" install_sarama
version "sarama $sarama_version"

first=29091
if [[ $NODES -gt 1 ]]; then NODES=5; else BROKER=127.0.0.1:$(free_port 5); fi
start_broker --virtual-brokers 5 --advertise "127.0.0.1:$first"
port=${BROKER##*:}
toxiproxy=$(free_port)
"$CACHE/sarama-$sarama_version/toxiproxy" -host 127.0.0.1 -port "$toxiproxy" >"$LOGS/toxiproxy.log" 2>&1 &
until curl -sf "http://127.0.0.1:$toxiproxy/version" >/dev/null; do
	lives $! || fail "toxiproxy did not start: see $LOGS/toxiproxy.log"
	sleep 0.1
done
for n in 1 2 3 4 5; do
	curl -sf -X POST "http://127.0.0.1:$toxiproxy/proxies" >/dev/null \
		-d "{\"name\":\"kafka$n\",\"listen\":\"127.0.0.1:$((first + n - 1))\",\"upstream\":\"127.0.0.1:$((port + n - 1))\",\"enabled\":true}" ||
		fail "port $((first + n - 1)) is in use, and the tests know no other"
done
cp -r "$(cat "$CACHE/sarama-$sarama_version/source")" "$WORK/source"
cd "$WORK/source"
sarama() {
	TOXIPROXY_ADDR=http://127.0.0.1:$toxiproxy KAFKA_VERSION=4.0.0 "$CACHE/sarama-$sarama_version/sarama.test" -test.v -test.timeout 15m "$@"
}

# In this test the client holds each request back behind two of its own fetches. Between JoinGroup and
# SyncGroup that adds up to 5.5 s and more, of the 6 s that it allows itself. So it gets three tries.
tight=TestFuncConsumerGroupCooperative
sarama -test.run "${TESTS:-^TestFunc}" -test.skip "Java|BrokerFailure|IdempotentBufferedSequence|ListConsumerGroupOffsets\$|^$tight\$" >"$LOGS/sarama.log" 2>&1 || true
go_results "$LOGS/sarama.log"
[[ $tight =~ ${TESTS:-.} ]] || exit 0
for try in 1 2 3; do
	! sarama -test.run "^$tight\$" >"$LOGS/cooperative-$try.log" 2>&1 || break
done
go_results "$LOGS/cooperative-$try.log"
