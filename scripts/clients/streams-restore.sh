#!/usr/bin/env bash
# Kafka Streams restores a table from a changelog whose broker was killed with SIGKILL while it
# compacted it. The cleaner is slow here, so that the kills find it at work.
source "$(dirname "$0")/lib/suite.sh"
source "$here/lib/java.sh"
use_java ${CLIENT:+"$CLIENT"}

export KAFKA_LOG_CLEANER_BACKOFF_MS=200 KAFKA_LOG_CLEANER_IO_MAX_BYTES_PER_SECOND=1000000
start_broker
result "a table after kills during cleaning" java_run -Djava.io.tmpdir="$WORK" check.StreamsRestore "$BROKER" "$WORK/data" "$WORK/broker.pid" "$here/restart.sh" 5
