#!/usr/bin/env bash
# "make cluster-outages": every kind of client of five libraries goes through the outages of three nodes that match
# FAULTS (all). OLD and KAFKA select other nodes, as run.sh describes. See TestOutages in internal/test/clusterchaos.
source "$(dirname "$0")/lib/suite.sh"
source "$here/lib/java.sh"
source "$here/lib/confluent.sh"
source "$here/lib/kafkajs.sh"
source "$here/lib/cluster.sh"
program=$(go_program outages github.com/twmb/franz-go@v1.22.6 github.com/IBM/sarama@v1.63.0)
use_java
version "five libraries"
[[ -z ${INSTALL:-} ]] || exit 0

add_program library Java "${java[@]}" check.Outages
add_program library librdkafka "$python" "$here/outages.py"
add_program library franz-go "$program" franz-go
add_program library sarama "$program" sarama
add_program library kafkajs node "$here/outages.js"
if [[ -n ${KAFKA:-} ]]; then
	export KAFKA_VERSION=$KAFKA
	flags+=("-chaos.kafka=$kafka_run")
fi
run_cluster Outages 0 invariants
