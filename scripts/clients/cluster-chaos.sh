#!/usr/bin/env bash
# "make cluster-chaos": the chain of chaos.sh against three nodes under faults, for CHAOSTIME (2m) with
# SEED (a random one). See internal/test/clusterchaos.
source "$(dirname "$0")/lib/suite.sh"
source "$here/lib/java.sh"
source "$here/lib/confluent.sh"
source "$here/lib/cluster.sh"
program=$(go_program chaos github.com/twmb/franz-go@v1.22.6)
use_java
version "franz-go, confluent-kafka (Python) $confluent_version, Java $java_version"
[[ -z ${INSTALL:-} ]] || exit 0

add_program copier "$program" copy
add_program copier "$python" "$here/chaos.py"
add_program copier "${java[@]}" check.Copy
overlay=$("${GO:-go}" run -C "$here/../.." ./internal/test/bugs bin/bugs)
run_cluster "${TESTS:-Serve|Embedded|Planted}" "${CHAOSTIME:-2m}" 'invariants plant' -overlay "$overlay"
