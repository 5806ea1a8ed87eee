#!/usr/bin/env bash
# Kafka Connect with a source and a sink, while its process and the broker are killed with SIGKILL in
# turn. Each line of a growing file must arrive in the topic and in another file once, in order. There
# is one worker, in distributed mode: a standalone one has no exactly-once for sources.
source "$(dirname "$0")/lib/suite.sh"
source "$here/lib/java.sh"
LOG_LEVEL=${LOG_LEVEL:-error}
use_java ${CLIENT:+"$CLIENT"}
lines=${RECORDS:-6000}

start_broker
port=$(free_port)
cat >"$WORK/worker.properties" <<PROPERTIES
bootstrap.servers=$BROKER
listeners=http://127.0.0.1:$port
group.id=connect
config.storage.topic=connect-configs
offset.storage.topic=connect-offsets
status.storage.topic=connect-status
config.storage.replication.factor=$REPLICATION
offset.storage.replication.factor=$REPLICATION
status.storage.replication.factor=$REPLICATION
exactly.once.source.support=enabled
consumer.isolation.level=read_committed
key.converter=org.apache.kafka.connect.storage.StringConverter
value.converter=org.apache.kafka.connect.storage.StringConverter
offset.flush.interval.ms=500
session.timeout.ms=6000
heartbeat.interval.ms=1500
scheduled.rebalance.max.delay.ms=0
PROPERTIES

worker=
start_worker() {
	"${java[@]}" org.apache.kafka.connect.cli.ConnectDistributed "$WORK/worker.properties" >>"$LOGS/worker.log" 2>&1 &
	worker=$!
	disown "$worker"
}
kill_worker() {
	kill -KILL "$worker"
	while lives "$worker"; do sleep 0.1; done
}

# connector NAME JSON: makes a connector, when the worker is ready.
connector() {
	for ((try = 0; try < 120; try++)); do
		! curl -sf -X PUT -H 'Content-Type: application/json' -d "$2" "http://127.0.0.1:$port/connectors/$1/config" >>"$LOGS/connectors.log" || return 0
		sleep 1
	done
	fail "the worker takes no connector: see $LOGS/worker.log"
}

# feed adds more lines, and waits until some of them have arrived.
feed() {
	local before
	before=$(wc -l <"$WORK/out")
	for ((end = line + lines / 6; line < end; line += 100)); do
		seq "$((line + 1))" "$((line + 100))" >>"$WORK/in"
		sleep 0.05
	done
	for ((try = 0; try < 90; try++)); do
		[[ $(wc -l <"$WORK/out") -le $before ]] || return 0
		sleep 1
	done
	curl -s "http://127.0.0.1:$port/connectors?expand=status" >"$LOGS/status.log" || true
	fail "no line arrives: see $LOGS/status.log"
}

touch "$WORK/in" "$WORK/out"
start_worker
connector source "{\"connector.class\":\"org.apache.kafka.connect.file.FileStreamSourceConnector\",\"tasks.max\":\"1\",\"file\":\"$WORK/in\",\"topic\":\"lines\",\"exactly.once.support\":\"required\",\"topic.creation.default.partitions\":\"1\",\"topic.creation.default.replication.factor\":\"$REPLICATION\"}"
connector sink "{\"connector.class\":\"check.FileSink\",\"tasks.max\":\"1\",\"file\":\"$WORK/out\",\"topics\":\"lines\"}"
line=0
for turn in worker broker worker broker worker last; do
	feed
	if [[ $turn == worker ]]; then
		kill_worker
		start_worker
	elif [[ $turn == broker ]]; then
		"$here/restart.sh"
	fi
done

seq "$lines" >"$WORK/want"
arrived() { # in the file of the sink
	for ((try = 0; try < 90; try++)); do
		! diff -q <(cut -d ' ' -f 2 "$WORK/out") "$WORK/want" || return 0
		sleep 1
	done
	diff <(cut -d ' ' -f 2 "$WORK/out") "$WORK/want"
}
topic() {
	java_run org.apache.kafka.tools.consumer.ConsoleConsumer --bootstrap-server "$BROKER" --topic lines --from-beginning \
		--isolation-level read_committed --timeout-ms 8000 >"$WORK/topic" || true
	diff "$WORK/topic" "$WORK/want"
}
result "exactly once into a file" arrived
result "exactly once from a file" topic
kill_worker
