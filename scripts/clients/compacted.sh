#!/usr/bin/env bash
# Every client library reads a compacted topic with transactions to its end, in large and in small
# fetches. The last transaction is still ongoing. With EARLIER=FILE that command of an earlier release
# fills and cleans the topic.
source "$(dirname "$0")/lib/suite.sh"
source "$here/lib/confluent.sh"
source "$here/lib/java.sh"
need npm "Node.js"
need gcc "a C compiler"
debian kcat

# Version 2.0.2 of kafka-python does not run on Python 3.12 or newer without the package six.
install_kafka_python() {
	python3 -m pip install --quiet --target . "kafka-python==$1" six
	[[ $1 != 2.0.2 ]] || echo 'import sys, six.moves; sys.modules["kafka.vendor.six.moves"] = six.moves' >>kafka/vendor/__init__.py
}
kafka_python_versions=(2.0.2 2.3.3 3.0.13)
for release in "${kafka_python_versions[@]}"; do
	once "kafka-python-library-$release" install_kafka_python "$release"
done
once kafkajs-2.2.4 npm install --no-audit --no-fund kafkajs@2.2.4
program=$(go_program compacted github.com/twmb/franz-go@v1.22.6 github.com/twmb/franz-go/pkg/kadm@v1.20.2 github.com/segmentio/kafka-go@v0.4.51 github.com/IBM/sarama@v1.63.0)
confluent_go=$(go_program compacted-confluent github.com/confluentinc/confluent-kafka-go/v2@v2.16.1)
use_java 3.9.1
java_3=("${java[@]}")
use_java
version "12 libraries and versions"

export KAFKA_LOG_CLEANER_BACKOFF_MS=200
ONCELOG=${EARLIER:-$ONCELOG} start_broker
"$program" fill "$BROKER" table >"$LOGS/expected" 2>"$LOGS/fill.log" || fail "could not fill the topic: see $LOGS/fill.log"
if [[ -n ${EARLIER:-} ]]; then
	kill_broker TERM
	start_broker
fi

# prints COMMAND…: the command ends, and has printed the records of the topic.
prints() { timeout 60 "$@" >"$WORK/read" && diff "$LOGS/expected" "$WORK/read"; }

for bytes in 1048576 100; do
	where=("$BROKER" table "$bytes")
	for library in franz-go kafka-go sarama; do
		result "$library, $bytes bytes" prints "$program" "$library" "${where[@]}"
	done
	for release in "${kafka_python_versions[@]}"; do
		result "kafka-python $release, $bytes bytes" prints env PYTHONPATH="$CACHE/kafka-python-library-$release" python3 "$here/compacted.py" kafka-python "${where[@]}"
	done
	result "kafkajs, $bytes bytes" prints env NODE_PATH="$CACHE/kafkajs-2.2.4/node_modules" node "$here/compacted.js" "${where[@]}"
	result "confluent-python, $bytes bytes" prints "$python" "$here/compacted.py" confluent "${where[@]}"
	result "confluent-go, $bytes bytes" prints "$confluent_go" "${where[@]}"
	result "kcat, $bytes bytes" prints kcat -b "$BROKER" -C -t table -o beginning -e -q -f '%o %k\n' -X max.partition.fetch.bytes="$bytes"
	result "Java, $bytes bytes" prints "${java[@]}" check.ReadCompacted "${where[@]}"
	result "Java 3.9, $bytes bytes" prints "${java_3[@]}" check.ReadCompacted "${where[@]}"
done
