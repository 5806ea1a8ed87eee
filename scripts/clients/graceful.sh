#!/usr/bin/env bash
# The second part of "make chaos": the broker is stopped with SIGTERM and restarted STOPS (24) times under each of three
# idempotent producers without transactions. No send may fail, and each record must be stored once, in order.
# In a cluster, the leader is stopped.
#
# A producer reads numbers from its input, and sends at full speed until it has sent that many records. Record i goes to
# partition i mod 4, and has the number i and 1000 times "x". The producer prints a line for every thousandth record
# that is acknowledged, so the broker stops within a burst on a machine of any speed. Each library has its own
# broker, which stores up to 30 MB for each restart.
source "$(dirname "$0")/lib/suite.sh"
source "$here/lib/java.sh"
source "$here/lib/confluent.sh"
program=$(go_program chaos github.com/twmb/franz-go@v1.22.6)
use_java
version "franz-go, confluent-kafka (Python) $confluent_version, Java $java_version"
stops=${STOPS:-24}
burst=30 # thousands of records
padding=$(printf 'x%.0s' {1..1000})

# acknowledged THOUSANDS waits for so many more records. It fails if the producer ends, or is stuck for a minute.
acknowledged() {
	local i
	for ((i = 0; i < $1; i++)); do read -r -t 60 -u 4 || return 1; done
}

# restart_in_bursts asks the producer for one burst after the other, and restarts the broker in each.
restart_in_bursts() {
	local round before node=
	for ((round = 1; round <= stops; round++)); do
		[[ $NODES -eq 1 ]] || node=$(leader_node)
		before=$((RANDOM % 8 + 2))
		echo "$((round * burst * 1000))" >&3
		acknowledged "$before" || return 1
		end_process "$WORK/broker$node.pid" TERM
		start_broker 3>&- 4<&-
		acknowledged "$((burst - before))" || return 1
		echo "The producer has survived restart $round."
	done
}

# survives COMMAND… runs a producer through all restarts.
survives() {
	local producer
	timeout "$((stops + 1))m" "$@" "$BROKER" flood <"$WORK/targets" >"$WORK/progress" &
	producer=$!
	exec 3>"$WORK/targets" 4<"$WORK/progress"
	if ! (restart_in_bursts); then
		echo "The producer has ended or is stuck."
		kill "$producer"
		return 1
	fi
	exec 3>&-
	wait "$producer"
}

# check LIBRARY COMMAND… tests one producer, and then removes the data.
check() {
	start_broker
	"$program" create "$BROKER" flood
	mkfifo "$WORK/targets" "$WORK/progress"
	result "$1 survives" survives "${@:2}"
	result "$1 stores once" "$program" verify "$BROKER" flood "$((stops * burst * 1000))" "$padding"
	kill_broker TERM
	rm -rf "$WORK"/{data*,kafka,targets,progress}
}

check Java "${java[@]}" check.Flood
check franz-go "$program" flood
check librdkafka "$python" "$here/flood.py"
