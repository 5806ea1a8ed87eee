#!/usr/bin/env bash
# The tests of librdkafka that need a broker, each in a process of its own. Many clients are made
# of this library. The source comes with its makers' client for JavaScript.
# TESTS is a regular expression for names.
source "$(dirname "$0")/lib/suite.sh"
source "$here/lib/java.sh"
package=@confluentinc/kafka-javascript@1.11.1
sha256=9cd471605c9704625581c3b71d56d0d2af20793ef0d51a9a79549b654332716b

install_librdkafka() {
	npm pack "$package"
	sha256sum -c <<<"$sha256  $(echo ./*.tgz)" || return
	tar xzf ./*.tgz
	rm ./*.tgz
	cd package/deps/librdkafka
	./configure --disable-gssapi
	make -j2 libs
	make -j2 -C tests build
}
need npm "Node.js"
debian gcc g++ make zlib1g-dev libssl-dev rapidjson-dev
once "librdkafka-${sha256:0:8}" install_librdkafka
source=$CACHE/librdkafka-${sha256:0:8}/package/deps/librdkafka
version "librdkafka $(sed -n 's/^# librdkafka v//p' "$source/CHANGELOG.md" | head -1)"

# tests SCENARIO: the tests that need a broker. Left out are those of authentication, for which the
# broker needs other settings. So are those of the share consumer, which the suite "share" tests.
tests() {
	awk -v scenario="$1" '
		/^struct test tests\[\]/ { table = 1 }
		!table || /^#/ { next }
		/_TEST\(|\{NULL\}/ {
			if (name && flags !~ /TEST_F_(LOCAL|KNOWN_ISSUE,|MANUAL)/ && (scenario == "default") == (flags !~ /noautocreate/)) print name
			name = $0; sub(/.*_TEST\(/, "", name); sub(/,.*/, "", name); flags = ""
		}
		{ flags = flags $0 }
		/\{NULL\}/ { exit }' "$source/tests/test.c" | grep -vE '^(0097|0115|0119|0126|0135|0142|017|018|019)' | grep -vE "$(elsewhere librdkafka)"
}

# Some tests make their topics and transactions with tools of Kafka.
export KAFKA_PATH=$WORK/kafka BROKERS
kafka_home "$KAFKA_PATH"

run_test() {
	local status=0 log=$LOGS/$2.log
	{ # bash says which test aborted, which the results do too
		BROKERS=$BROKER TEST_KAFKA_VERSION=4.1.2 TESTS=$2 timeout -k 5 300 ./test-runner -Q -L -p1 -s "$1" >"$log" 2>&1 || status=$?
	} 2>/dev/null
	if [[ $status -ne 0 ]]; then
		failed "$2"
	elif grep -q "^|.*$2 .*SKIPPED" "$log"; then
		skipped "$2"
	else
		passed "$2"
	fi
}

export LD_LIBRARY_PATH=$source/src:$source/src-cpp RDKAFKA_TEST_CONF=$WORK/test.conf
cp -rs "$source" "$WORK/librdkafka" # links, as the tests write where they are
cd "$WORK/librdkafka/tests"
rm -r java
cp -r "$source/tests/java" . # javac writes where the linked file is
make -C java KAFKA_PATH="$KAFKA_PATH" >"$LOGS/java.log" 2>&1 || fail "could not compile the Java programs of the tests: see $LOGS/java.log"
allow_rules

# run_tests SCENARIO runs the tests that stdin names, with a broker of their own.
run_tests() {
	local test names
	mapfile -t names < <(grep -E "${TESTS:-.}")
	start_broker --virtual-brokers 3 --partitions 4 "$([[ $1 == default ]] && echo --create-topics || echo --create-topics=false)"
	printf 'metadata.broker.list=%s\nbroker.address.family=v4\n' "$BROKER" >"$RDKAFKA_TEST_CONF"
	for test in "${names[@]}"; do run_test "$1" "$test"; done
	kill_broker TERM
}

# This test needs both of its consumers in the first generation, as with Kafka's default delay.
delayed=0118_commit_rebalance
run_tests default < <(tests default | grep -vx "$delayed")
run_tests noautocreate < <(tests noautocreate)
KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS=3000 run_tests default <<<"$delayed"
