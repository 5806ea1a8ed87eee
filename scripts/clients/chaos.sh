#!/usr/bin/env bash
# "make chaos": a chain of three client libraries, franz-go, librdkafka and that in Java, each of which
# consumes, transforms and produces in transactions, while the broker is killed with SIGKILL and
# restarted RESTARTS (40) times. Each record must reach the end once, in order.
source "$(dirname "$0")/lib/suite.sh"
source "$here/lib/java.sh"
source "$here/lib/confluent.sh"
program=$(go_program chaos github.com/twmb/franz-go@v1.22.6)
use_java
version "franz-go, confluent-kafka (Python) $confluent_version, Java $java_version"
restarts=${RESTARTS:-40}
rate=1000
records=$((restarts * 3 * rate)) # as long as the restarts take

start_broker
"$program" create "$BROKER" a b c d
"$program" copy "$BROKER" a b >"$LOGS/go.log" 2>&1 &
"$python" "$here/chaos.py" "$BROKER" b c >"$LOGS/python.log" 2>&1 &
"${java[@]}" check.Copy "$BROKER" c d >"$LOGS/java.log" 2>&1 &
"$program" feed "$BROKER" a "$records" "$rate" >"$LOGS/feed.log" 2>&1 &
feeder=$!
for ((i = 0; i < restarts; i++)); do
	sleep "$((RANDOM % 4 + 1)).$((RANDOM % 10))"
	"$here/restart.sh"
done
result "produce" wait "$feeder"
result "franz-go" "$program" verify "$BROKER" b "$records" " go"
result "librdkafka" "$program" verify "$BROKER" c "$records" " go python"
result "Java" "$program" verify "$BROKER" d "$records" " go python java"
