#!/usr/bin/env bash
# Kafka Streams with exactly_once_v2, while two application processes and the broker are killed with
# SIGKILL in turn. Each input record must leave a known number of output records, in order.
source "$(dirname "$0")/lib/suite.sh"
source "$here/lib/java.sh"
use_java ${CLIENT:+"$CLIENT"}

start_broker
export TMPDIR=$WORK
run() {
	result "exactly_once_v2 $1" java_run -Djava.io.tmpdir="$WORK" check.StreamsEos run --boot "$BROKER" --records 10000 --rate 400 \
		--kills 4 --restart "$here/restart.sh" --restarts 2 "${@:2}"
}
run "static members"
run "dynamic members" --static false
