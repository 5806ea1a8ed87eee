#!/usr/bin/env bash
# Three client libraries schedule, replace and cancel timers in transactions, with times as their languages write them.
# Each program commits "replaced", "cancelled" and "kept", aborts a cancellation of "kept" and a further timer, and then
# commits a replacement and a cancellation. The commands of the guide are tried too.
source "$(dirname "$0")/lib/suite.sh"
source "$here/lib/confluent.sh"
source "$here/lib/java.sh"
[[ -z ${KAFKA:-} ]] || fail "Kafka has no timers"
need jq "jq (Debian: jq)"
program=$(go_program timers github.com/twmb/franz-go@v1.22.6)
use_java
version "3 libraries"

export ONCELOG_TIMERS=java:java-due,librdkafka:librdkafka-due,franz-go:franz-go-due,later:commands
start_broker --topic java-due,librdkafka-due,franz-go-due,commands

# delivers INPUT COMMAND…: after the program, the destination gets exactly its two timers.
delivers() {
	local read=("$ONCELOG" consume --server "$BROKER" --format '%v\n')
	timeout 90 "${@:2}" "$BROKER" "$1" &&
		diff <(timeout 60 "${read[@]}" --topic "$1-due" --follow --max 2) <(printf '%s\n' replacement kept) &&
		diff <("${read[@]}" --topic "$1-due") <(printf '%s\n' replacement kept) &&
		diff <("${read[@]}" --topic "$1.failed") /dev/null
}
result Java delivers java "${java[@]}" "$here/Timers.java"
result librdkafka delivers librdkafka "$python" "$here/timers.py"
result franz-go delivers franz-go "$program"

# guide N runs the nth shell block of the guide.
guide() {
	# shellcheck disable=SC2329 # The guide calls it.
	oncelog() { "$ONCELOG" "${@/localhost:9092/$BROKER}"; }
	eval "$(awk -v n="$1" '/^```/ { inside = $0 == "```sh" && ++seen == n; next } inside' "$here/../../docs/how-to/timers.md")"
}
# pending runs the example of 'oncelog consume --help' that lists the pending timers.
pending() {
	# shellcheck disable=SC2329 # The example calls it.
	oncelog() { "$ONCELOG" "${@/localhost:9092/$BROKER}"; }
	eval "$("$ONCELOG" consume --help | sed -n '/--topic later.pending/,/| sort$/p')"
}
# lists TEXT: the list of the pending timers soon is this text.
lists() {
	for _ in {1..50}; do
		[[ $(pending) != "$1" ]] || return 0
		sleep 0.2
	done
	pending
	return 1
}
result "the guide schedules" guide 2
result "the guide lists the timer" lists "2030-01-02T15:04:05Z id:order-17"
result "the guide cancels" guide 3
result "the guide lists none" lists ""
