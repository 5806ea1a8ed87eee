# Functions for the suites that run a test of internal/test/clusterchaos. A run that fails stays in
# bin/cluster-failures, which later runs leave alone.
flags=()

# add_program FLAG ARGUMENT…: passes a command line to the test.
add_program() {
	local flag=$1 IFS=$'\t'
	shift
	flags+=("-chaos.$flag=$*")
}

# run_cluster TESTS DURATION TAGS [BUILD_FLAG…]: runs the tests whose names match.
run_cluster() {
	"${GO:-go}" test -C "$here/../.." -c -vet=off -tags "$3" "${@:4}" -o "$WORK/chaos.test" ./internal/test/clusterchaos
	"$WORK/chaos.test" -test.v -test.run "$1" "-chaos.duration=$2" "-chaos.seed=${SEED:-0}" "-chaos.oncelog=$ONCELOG" "-chaos.port=$(free_port 25)" \
		"-chaos.faults=${FAULTS:-}" "-chaos.dir=$LOGS" "-chaos.failures=$here/../../bin/cluster-failures" "${flags[@]}" 2>&1 | tee "$LOGS/chaos.log" || true
	go_results "$LOGS/chaos.log"
	grep -qx PASS "$LOGS/chaos.log" || failed "the run"
}
