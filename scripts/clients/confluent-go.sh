#!/usr/bin/env bash
# confluent-kafka-go consumes, transforms and produces in transactions, some of which it aborts.
source "$(dirname "$0")/lib/suite.sh"
need gcc "a C compiler"
confluent_version=2.16.1
program=$(go_program confluent "github.com/confluentinc/confluent-kafka-go/v2@v$confluent_version")
version "confluent-kafka-go $confluent_version"

start_broker
result "exactly once" "$program" "$BROKER" 3000
