#!/usr/bin/env bash
# kafkajs consumes, transforms and produces in transactions, some of which it aborts.
source "$(dirname "$0")/lib/suite.sh"
source "$here/lib/kafkajs.sh"
version "kafkajs $kafkajs_version"

start_broker
result "exactly once" node "$here/kafkajs.js" "$BROKER" 300
[[ $NODES -eq 1 ]] || exit 0
kill_broker TERM
start_broker --virtual-brokers 3
result "exactly once, three brokers" node "$here/kafkajs.js" "$BROKER" 300
