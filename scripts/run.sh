#!/usr/bin/env bash
# Runs the engine on real input ("make run"), in a minute or two:
#
#   1. builds the command
#   2. reads and verifies a copy of a directory that Apache Kafka wrote, and
#      compares the records with those that Kafka's own consumer got
#   3. consumes, transforms and produces in that directory, in transactions, with three
#      kill -9 in between, and checks after each that every acknowledged commit is there
#   4. recovers, finishes, and checks that each record was processed exactly once
#   5. measures the engine and the limits of this machine, in short rounds
#
# The exit status is 1 if any check fails. All files are in a temporary directory,
# which is removed at the end; KEEP=1 keeps it and prints its path.
set -euo pipefail

cd "$(dirname "$0")/.."
go=${GO:-go}
scenario=testdata/kafka-4.1.2/txn
topic=orders   # of Kafka's, in that directory
partitions=3
purchases=100000
work=$(mktemp -d "${TMPDIR:-/tmp}/oncelog-run.XXXXXX")
data=$work/data
notes=$work/notes
oncelog=bin/oncelog
demo=$work/demo
writer=

clean_up() {
	[[ -z $writer ]] || kill -9 "$writer" 2>/dev/null || true
	if [[ -n ${KEEP:-} ]]; then
		echo "files are in $work"
	else
		rm -rf "$work"
	fi
}
trap clean_up EXIT
trap 'exit 130' INT TERM

bold='' plain=''
if [[ -t 1 && -z ${NO_COLOR:-} ]]; then bold=$'\e[1m' plain=$'\e[0m'; fi
step() { printf '\n%s== %s%s\n' "$bold" "$*" "$plain"; }
run() { printf '%s$ %s%s\n' "$bold" "$*" "$plain"; }
fail() {
	echo "run: $*" >&2
	exit 1
}
indent() { sed 's/^/  /'; }
milliseconds() { echo $(($(date +%s%N) / 1000000)); }

# consume TOPIC PARTITION ISOLATION: prints the records, one a line.
consume() {
	"$oncelog" consume "$data" --topic "$1" --partition "$2" --from earliest --isolation "$3" -o json >"$work/consumed" 2>"$work/consume.err" ||
		fail "consume of $1-$2 at $3 failed: $(cat "$work/consume.err")"
	grep '"value' "$work/consumed" || true
}
count() { consume "$@" | wc -l; }

# same WHAT GOT WANT
same() { [[ $2 -eq $3 ]] || fail "$1: $2, want $3"; }

verify() {
	run oncelog verify DIR
	local status=0
	"$oncelog" verify "$data" >"$work/verified" 2>&1 || status=$?
	tail -n "$1" "$work/verified" | indent
	((status == 0)) || fail "verify ended with status $status: $(tail -n 20 "$work/verified")"
}

table() { printf '  %-12s %18s %18s   %s\n' "$@"; }

step "build"
run go build -o bin/oncelog ./cmd/oncelog
mkdir -p bin
"$go" build -o "$oncelog" ./cmd/oncelog
"$go" build -o "$demo" ./internal/test/demo
"$oncelog" version | indent

step "a directory that Apache Kafka 4.1.2 wrote ($scenario)"
mkdir "$data"
cp -a "$scenario/data/." "$data/"
chmod -R u+w "$data"
run oncelog topics DIR
"$oncelog" topics "$data" | indent
verify 12
run oncelog dump DIR/$topic-0/00000000000000000000.log
"$oncelog" dump "$data/$topic-0/00000000000000000000.log" >"$work/dumped"
cut -c 1-110 "$work/dumped" | head -n 8 | indent
echo "  … ($(wc -l <"$work/dumped") lines)"
run oncelog consume DIR --topic $topic --partition N --isolation ISOLATION
table partition read_uncommitted read_committed "Kafka's own consumer"
for ((p = 0; p < partitions; p++)); do
	truth=$scenario/truth/$topic-$p/records.jsonl
	want_all=$(wc -l <"$truth")
	want_committed=$(grep -c '"committed":true' "$truth" || true)
	all=$(count $topic "$p" read_uncommitted)
	committed=$(count $topic "$p" read_committed)
	table "$topic-$p" "$all" "$committed" "$want_all, $want_committed"
	same "$topic-$p at read_uncommitted" "$all" "$want_all"
	same "$topic-$p at read_committed" "$committed" "$want_committed"
done

step "exactly once, in the same directory: consume, transform, produce, kill -9, continue"
echo "  4 workers make a bill of each of $purchases purchases, about 20 in a transaction with their offsets."
echo "  Some transactions are aborted and repeated, some workers are fenced by another one of their id."
"$demo" feed -dir "$data" -acks "$notes" -records "$purchases" || fail "could not feed"
for kill in 1 2 3; do
	"$demo" work -round "$kill" -dir "$data" -acks "$notes" >"$work/work.out" 2>&1 &
	writer=$!
	disown "$writer"
	while (($(grep -c '^C' "$notes" || true) < kill * purchases / 100)); do # about a fifth of the work each
		kill -0 "$writer" 2>/dev/null || fail "the pipeline ended: $(cat "$work/work.out")"
		sleep 0.01
	done
	kill -9 "$writer" || fail "the pipeline was done before it could be killed"
	while kill -0 "$writer" 2>/dev/null; do sleep 0.01; done
	writer=
	printf '  kill -9  '
	"$demo" tally -dir "$data" -acks "$notes" || fail "the pipeline broke its promise"
done

step "recover"
run oncelog recover DIR
start=$(milliseconds)
"$oncelog" recover "$data" >"$work/recovered" 2>&1 || fail "recover failed: $(cat "$work/recovered")"
recover_ms=$(($(milliseconds) - start))
tail -n 12 "$work/recovered" | indent
echo "  took $recover_ms ms"
[[ -e $data/.kafka_cleanshutdown ]] || fail "recover left no clean mark"
verify 3

step "continue to the end"
"$demo" work -round 4 -dir "$data" -acks "$notes" || fail "the pipeline could not continue"
"$demo" tally -ended -dir "$data" -acks "$notes" || fail "the pipeline broke its promise"
verify 2
run oncelog consume DIR --topic bills --partition N --isolation ISOLATION
table partition read_uncommitted read_committed ""
bills=0
for ((p = 0; p < partitions; p++)); do
	committed=$(count bills "$p" read_committed)
	table "bills-$p" "$(count bills "$p" read_uncommitted)" "$committed" ""
	bills=$((bills + committed))
done
same "bills" "$bills" "$purchases"

step "the engine and the limits of this machine"
run oncelog bench suite quick --dir DIR
"$oncelog" bench suite quick --dir "$work" >"$work/suite" 2>"$work/suite.err" || fail "the suite failed: $(cat "$work/suite.err")"
indent <"$work/suite"
echo "  Short rounds with little data: RATIO shows whether the engine is about as fast as it should be."
echo "  A missed goal is not a failure here; 'make bench-suite PROFILE=standard' gives figures to compare."
echo
echo "All checks passed."
