#!/usr/bin/env bash
# Four client libraries read a topic whose partitions each have another kind of damage in the middle of a large
# response. They verify no checksums, and must get exactly the committed records before the damage, all those of the
# intact partition, and an error. A cluster repairs itself, so there they must get all records.
source "$(dirname "$0")/lib/suite.sh"
source "$here/lib/confluent.sh"
source "$here/lib/java.sh"
[[ -z ${KAFKA:-} ]] || fail "Kafka sends damaged batches"
program=$(go_program damaged github.com/twmb/franz-go@v1.22.6 github.com/segmentio/kafka-go@v0.4.51)
use_java
version "4 libraries"

partitions=12 # one for each kind of damage in the program, and an intact one
start_broker --create-topics --partitions "$partitions"

# reads TOPIC COMMAND…: the command ends, and has printed the expected records.
reads() {
	local expected=$LOGS/$1.expected
	timeout 90 "${@:2}" "$BROKER" "$1" "$partitions" "$(wc -l <"$expected")" >"$WORK/read" 2>"$LOGS/$1.errors" &&
		diff <(sort "$expected") <(sort "$WORK/read")
}

# check TOPIC plain|transactions COMMAND…
check() {
	local node=
	[[ $NODES -eq 1 ]] || node=$(leader_node)
	"$program" "$2" "$BROKER" "$1" "$partitions" "$WORK/data$node" >"$LOGS/$1.expected" || fail "could not fill the topic $1"
	result "$1 gets the intact records" reads "$1" "${@:3}"
	result "$1 loses a connection to damage" grep "closed a connection.*damaged batch.* $1-" "$LOGS/broker$node.log"
	[[ $NODES -gt 1 ]] || result "$1 reports the damage" grep -iE 'corrupt|invalid message' "$LOGS/$1.errors"
}

check java transactions "${java[@]}" "$here/Damaged.java"
check librdkafka transactions "$python" "$here/damaged.py"
check franz-go transactions "$program" franz-go
check kafka-go plain "$program" kafka-go # It does not skip aborted records.
