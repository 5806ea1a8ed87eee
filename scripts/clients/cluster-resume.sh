#!/usr/bin/env bash
# "make cluster-resume": how soon the consumers and transactional producers of three libraries resume
# after the leader has failed. Each fault is played once, and again until RESUMETIME (0) is over. See
# TestResume in internal/test/clusterchaos.
source "$(dirname "$0")/lib/suite.sh"
source "$here/lib/java.sh"
source "$here/lib/confluent.sh"
source "$here/lib/cluster.sh"
use_java
version "franz-go, confluent-kafka (Python) $confluent_version, Java $java_version"
[[ -z ${INSTALL:-} ]] || exit 0

add_program resumer Java "${java[@]}" check.Resume
add_program resumer librdkafka "$python" "$here/resume.py"
run_cluster Resume "${RESUMETIME:-0}" invariants
