# Functions for the scripts of the suites; run.sh has said where everything is:
#
#   ONCELOG  the command to test      CACHE  a directory that stays, for what was fetched
#   WORK     an empty directory       LOGS   a directory for output, which stays until the next run
#
# A suite installs itself below CACHE, starts a broker, runs its tests against $BROKER and
# says what came out with passed, failed, skipped or go_results.
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
source "$here/lib/nodes.sh"
export NODES=${NODES:-1}
export REPLICATION=$((NODES < 3 ? NODES : 3)) # the factor of the topics that suites make

fail() {
	echo "$SUITE: $*" >&2
	exit 2
}

need() { command -v "$1" >/dev/null || fail "$1 is missing: install $2"; }

# debian PACKAGE…: installs packages of Debian that are missing, where it may.
debian() {
	local package missing=()
	for package; do
		[[ $(dpkg-query -W -f '${db:Status-Status}' "$package" 2>/dev/null) == installed ]] || missing+=("$package")
	done
	[[ ${#missing[@]} -gt 0 ]] || return 0
	[[ $(id -u) -eq 0 ]] || fail "install these packages: ${missing[*]}"
	flock --close /var/lib/apt apt-get -qq update
	DEBIAN_FRONTEND=noninteractive flock --close /var/lib/apt apt-get -qq install -y --no-install-recommends "${missing[@]}" >/dev/null 2>&1
}

# once NAME COMMAND…: runs a command in the new directory CACHE/NAME, unless it succeeded before.
# NAME has the versions of what is installed.
once() {
	local dir=$CACHE/$1
	[[ ! -e $dir/.complete ]] || return 0
	echo "  install $1" >&2
	rm -rf "$dir"
	mkdir -p "$dir"
	(cd "$dir" && "${@:2}") >"$LOGS/install-$1.log" 2>&1 || fail "could not install $1: see $LOGS/install-$1.log"
	touch "$dir/.complete"
}

# elsewhere SUITE prints a regular expression for its tests in elsewhere.txt.
elsewhere() { awk -F '\t' -v suite="$1" '$1 == suite { printf "%s%s", n++ ? "|" : "", $2 }' "$here/elsewhere.txt"; }

# free_port [COUNT] prints a port of PORTS that no socket has, nor the following ones up to COUNT. The
# system does not give it to clients either, which would take it while the broker restarts.
free_port() {
	local range=${PORTS:-20000-28999} count=${1:-1} port try
	for ((try = 0; try < 1000; try++)); do
		port=$((${range%-*} + RANDOM % (${range#*-} - ${range%-*} + 2 - count)))
		grep -qsF "$(printf ':%04X \n' $(seq "$port" $((port + count - 1))))" /proc/net/tcp /proc/net/tcp6 || break
	done
	[[ $try -lt 1000 ]] || fail "there are not $count free ports in $range"
	echo "$port"
}

# start_broker [FLAG…]: serves WORK/data. The first start takes a free port, later ones the same
# with the same flags, also in another process. BROKER is the address.
start_broker() {
	[[ -z ${INSTALL:-} ]] || exit 0
	[[ $# -eq 0 ]] || printf '%s\n' "$@" >"$WORK/flags"
	local flags=()
	[[ ! -e $WORK/flags ]] || mapfile -t flags <"$WORK/flags"
	[[ ! -e $WORK/address ]] || BROKER=$(cat "$WORK/address")
	if [[ -n ${KAFKA:-} ]]; then
		start_kafka "${flags[*]}"
	elif [[ $NODES -gt 1 ]]; then
		start_nodes "${flags[@]}"
	else
		serve "" --listen "${BROKER:-127.0.0.1:$(free_port)}" "${flags[@]}"
		BROKER=$(sed -n 's/^oncelog serves .* on \([^ ,]*\)[ ,].*/\1/p' "$WORK/ready")
	fi
	echo "$BROKER" >"$WORK/address"
	export BROKER
}

# serve NODE FLAG…: starts a process, and waits for its first line. NODE is empty without a cluster.
serve() {
	local pid ready=$WORK/ready${1#1}
	: >"$ready"
	"$ONCELOG" serve --data "$WORK/data$1" "${@:2}" >"$ready" 2>>"$LOGS/broker$1.log" &
	pid=$!
	disown "$pid"
	echo "$pid" >"$WORK/broker$1.pid"
	while [[ ! -s $ready ]]; do
		lives "$pid" || fail "the broker did not start: see $LOGS/broker$1.log"
		sleep 0.02
	done
}

# allow_rules has the next brokers keep access rules. Without a rule for something everyone may use it.
allow_rules() {
	export KAFKA_AUTHORIZER_CLASS_NAME=org.apache.kafka.metadata.authorizer.StandardAuthorizer
	export KAFKA_ALLOW_EVERYONE_IF_NO_ACL_FOUND=true
}

# start_kafka FLAGS starts an Apache Kafka of the version KAFKA instead, to compare. It has one
# broker.
start_kafka() {
	local port create=false
	port=$(free_port)
	[[ -z ${BROKER:-} ]] || port=${BROKER##*:}
	[[ " $1 " != *" --create-topics "* ]] || create=true
	KAFKA_VERSION=$KAFKA "$here/../../internal/test/interop/kafka/broker.sh" start "$WORK/kafka" "$port" "$((port + 1))" "auto.create.topics.enable=$create"
	cp "$WORK/kafka/pid" "$WORK/broker.pid"
	BROKER=127.0.0.1:$port
}

# kill_broker [SIGNAL]: ends the broker, with SIGKILL unless another signal is named, and waits.
kill_broker() {
	if [[ $NODES -gt 1 ]]; then kill_nodes "${1:-KILL}"; else end_process "$WORK/broker.pid" "${1:-KILL}"; fi
}

# end_process FILE SIGNAL: the file has its id.
end_process() {
	local pid
	pid=$(cat "$1")
	kill "-$2" "$pid" 2>/dev/null || true
	while lives "$pid"; do sleep 0.02; done
	rm "$1"
}

# lives PID: whether a process has not ended yet. One whose parent has not looked at it stays in /proc;
# its port is free when its last thread has ended.
lives() { [[ $(ls "/proc/$1/task" 2>/dev/null | wc -l) -gt 1 ]] || grep -qs '^State:.[^Z]' "/proc/$1/status"; }

# Results are lines of WORK/results: what became of a test, and its name.
passed() { printf 'passed\t%s\n' "$@" >>"$WORK/results"; }
failed() { printf 'failed\t%s\n' "$@" >>"$WORK/results"; }
skipped() { printf 'skipped\t%s\n' "$@" >>"$WORK/results"; }

# result NAME COMMAND…: runs a command, which passes if its exit status is 0.
result() {
	local log
	log=$LOGS/$(tr -c 'a-zA-Z0-9_.\n-' _ <<<"$1").log
	if "${@:2}" >"$log" 2>&1; then passed "$1"; else failed "$1"; fi
}

# go_results FILE: takes the results from the output of "go test -v". A test that ended without a
# result, as in a panic, has failed.
go_results() {
	awk '
		$1 == "===" && $2 == "RUN" { ran[$3]; order[++n] = $3 }
		$1 == "---" && $2 ~ /^(PASS|FAIL|SKIP):$/ { outcome[$3] = $2 }
		END {
			name["PASS:"] = "passed"; name["SKIP:"] = "skipped"; name["FAIL:"] = "failed"; name[""] = "failed"
			for (i = 1; i <= n; i++) printf "%s\t%s\n", name[outcome[order[i]]], order[i]
		}' "$1" >>"$WORK/results"
}

# version TEXT: what the table shows as the version of the suite.
version() { echo "$*" >"$WORK/version"; }

# pytest_results FILE: takes the results from the output of "pytest -v".
pytest_results() {
	awk '/^[^ ]*::/ { name = $0; sub(/^.*::/, "", name); sub(/ (PASSED|FAILED|SKIPPED|ERROR|XFAIL|XPASS).*/, "", name) }
		match($0, /(PASSED|FAILED|SKIPPED|ERROR|XFAIL|XPASS) *(\(.*\))? *\[ *[0-9]+%\]/) {
			split(substr($0, RSTART), w, " ")
			outcome = w[1] == "PASSED" || w[1] == "XPASS" ? "passed" : w[1] == "SKIPPED" || w[1] == "XFAIL" ? "skipped" : "failed"
			print outcome "\t" name
		}' "$1" >>"$WORK/results"
}

# go_program NAME MODULE@VERSION…: builds NAME.go.txt, which needs modules that this project has not,
# and prints the path of the program.
go_program() {
	local sum
	sum=$(cat "$here/$1.go.txt" "${BASH_SOURCE[1]}" | sha256sum | cut -c 1-8)
	once "$1-$sum" install_go_program "$@"
	echo "$CACHE/$1-$sum/$1"
}
install_go_program() {
	printf 'module %s\n\ngo 1.27.0\n' "$1" >go.mod
	cp "$here/$1.go.txt" main.go
	go get "${@:2}"
	go mod tidy
	go build -o "$1" .
}
