#!/usr/bin/env bash
# Kafka Streams restores a table from a changelog whose broker was killed with SIGKILL while it
# compacted it. The cleaner is slow here, so that the kills find it at work.
source "$(dirname "$0")/lib/suite.sh"

# The program watches and kills the broker behind the links WORK/cleaner*: in a cluster, the leader.
start_cleaner() {
	local node=
	start_broker
	[[ $NODES -eq 1 ]] || node=$(leader_node)
	ln -sfn "data$node" "$WORK/cleaner"
	ln -sf "broker$node.pid" "$WORK/cleaner.pid"
}
if [[ -L $WORK/cleaner.pid ]]; then # the program runs this script after each kill
	end_process "$(realpath "$WORK/cleaner.pid")" KILL
	start_cleaner
	exit
fi

source "$here/lib/java.sh"
use_java ${CLIENT:+"$CLIENT"}

export KAFKA_LOG_CLEANER_BACKOFF_MS=200 KAFKA_LOG_CLEANER_IO_MAX_BYTES_PER_SECOND=1000000
start_cleaner
result "a table after kills during cleaning" java_run -Djava.io.tmpdir="$WORK" check.StreamsRestore "$BROKER" "$WORK/cleaner" "$WORK/cleaner.pid" "$here/streams-restore.sh" 5
