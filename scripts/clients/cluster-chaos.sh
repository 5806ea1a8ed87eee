#!/usr/bin/env bash
# "make cluster-chaos": the chain of chaos.sh against three nodes under faults, for CHAOSTIME (2m) with
# SEED (a random one). See internal/test/clusterchaos.
source "$(dirname "$0")/lib/suite.sh"
source "$here/lib/java.sh"
source "$here/lib/confluent.sh"
program=$(go_program chaos github.com/twmb/franz-go@v1.22.3)
use_java
version "franz-go, confluent-kafka (Python) $confluent_version, Java $java_version"
[[ -z ${INSTALL:-} ]] || exit 0

# copier ARGUMENT…: adds a program to the chain.
copier() {
	local IFS=$'\t'
	flags+=("-chaos.copier=$*")
}
flags=("-chaos.oncelog=$ONCELOG" "-chaos.dir=$LOGS" "-chaos.port=$(free_port 12)" "-chaos.seed=${SEED:-0}" "-chaos.duration=${CHAOSTIME:-2m}")
copier "$program" copy
copier "$python" "$here/chaos.py"
copier "${java[@]}" check.Copy

"${GO:-go}" test -c -tags 'invariants plant' -o "$WORK/chaos.test" "$here/../../internal/test/clusterchaos"
"$WORK/chaos.test" -test.v -test.run "${TESTS:-Serve|Embedded|Planted}" "${flags[@]}" 2>&1 | tee "$LOGS/chaos.log" || true
go_results "$LOGS/chaos.log"
grep -qx PASS "$LOGS/chaos.log" || failed "the run"
