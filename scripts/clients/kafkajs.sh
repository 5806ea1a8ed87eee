#!/usr/bin/env bash
# kafkajs consumes, transforms and produces in transactions, some of which it aborts.
source "$(dirname "$0")/lib/suite.sh"
kafkajs_version=2.2.4
need npm "Node.js"
once "kafkajs-$kafkajs_version" npm install --no-audit --no-fund "kafkajs@$kafkajs_version"
version "kafkajs $kafkajs_version"

export NODE_PATH=$CACHE/kafkajs-$kafkajs_version/node_modules
start_broker
result "exactly once" node "$here/kafkajs.js" "$BROKER" 300
[[ $NODES -eq 1 ]] || exit 0
kill_broker TERM
start_broker --virtual-brokers 3
result "exactly once, three brokers" node "$here/kafkajs.js" "$BROKER" 300
