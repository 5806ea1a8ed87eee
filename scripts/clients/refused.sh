#!/usr/bin/env bash
# A new producer, transactional id or group that meets a limit of the broker ends with POLICY_VIOLATION, and does not
# hang. The same programs succeed before the limits are set.
source "$(dirname "$0")/lib/suite.sh"
need npm "Node.js"
need python3 "Python 3.15 or newer"
once kafka-python-library-3.0.13 python3 -m pip install --quiet --target . kafka-python==3.0.13 six
once kafkajs-2.2.4 npm install --no-audit --no-fund kafkajs@2.2.4
program=$(go_program refused github.com/twmb/franz-go@v1.22.6 github.com/segmentio/kafka-go@v0.4.51 github.com/IBM/sarama@v1.63.0)
version "5 libraries"

# client LIBRARY ROLE NAME: produces a record to the topic "events", or consumes one in the group NAME.
client() {
	case $1 in
	kafkajs) NODE_PATH=$CACHE/kafkajs-2.2.4/node_modules timeout 60 node "$here/refused.js" "$BROKER" "$2" "$3" ;;
	kafka-python) PYTHONPATH=$CACHE/kafka-python-library-3.0.13 timeout 60 python3 "$here/refused.py" "$BROKER" "$2" "$3" ;;
	*) timeout 60 "$program" "$1" "$BROKER" "$2" "$3" ;;
	esac
}

is_refused() {
	local status=0
	client "$@" >"$WORK/error" 2>&1 || status=$?
	cat "$WORK/error"
	[[ $status -eq 1 ]] && grep -qi policy "$WORK/error"
}

# each NAME FUNCTION: calls the function for each library and role. The writer of kafka-go has no producer ids.
each() {
	local library role
	for library in franz-go sarama kafkajs kafka-python; do
		for role in producer transaction group; do
			result "$library, $role, $1" "$2" "$library" "$role" "$library-$role-$1"
		done
	done
	result "kafka-go, group, $1" "$2" kafka-go group "kafka-go-$1"
}

start_broker --topic events
each served client
kill_broker TERM
export KAFKA_ONCELOG_PRODUCERS_MAX=2 KAFKA_ONCELOG_GROUPS_MAX_BYTES=1 KAFKA_ONCELOG_TRANSACTIONAL_IDS_MAX_BYTES=1
start_broker
each refused is_refused
