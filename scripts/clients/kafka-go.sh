#!/usr/bin/env bash
# The tests of segmentio/kafka-go. They expect the broker at localhost:9092. Left out are three
# that end the whole run, with any broker, by using a client that they did not open.
source "$(dirname "$0")/lib/suite.sh"
kafka_go_version=0.4.51

install_kafka_go() {
	printf 'module suite\n\ngo 1.27.0\n' >go.mod
	printf 'package suite\n\nimport _ "github.com/segmentio/kafka-go"\n' >suite.go
	go get -t "github.com/segmentio/kafka-go@v$kafka_go_version"
	go test -c -o kafka-go.test github.com/segmentio/kafka-go
	go list -m -f '{{.Dir}}' github.com/segmentio/kafka-go >source
}
once "kafka-go-$kafka_go_version" install_kafka_go
version "kafka-go $kafka_go_version"

BROKER=localhost:9092
LEADER=1 # the tests ask no other node
echo 'oncelog.user.adminplain=admin-secret' >"$WORK/properties"
allow_rules
start_broker --create-topics --listen SASL_PLAINTEXT://localhost:9093 --config "$WORK/properties"
cd "$(cat "$CACHE/kafka-go-$kafka_go_version/source")"
KAFKA_VERSION=3.7.0 "$CACHE/kafka-go-$kafka_go_version/kafka-go.test" -test.v -test.timeout 10m \
	-test.skip "TestReaderConsumerGroup/(consumer_group_commits_on_close|verify_offset_committed)|$(elsewhere kafka-go)" ${TESTS:+-test.run "$TESTS"} >"$LOGS/kafka-go.log" 2>&1 || true
go_results "$LOGS/kafka-go.log"
