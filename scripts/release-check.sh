#!/usr/bin/env bash
# Runs the suites of release-suites.txt that have not passed on this commit yet ("make release-check"), with its tracks
# side by side. It goes on after a failure, and ends with a table of all suites.
#
#   scripts/release-check.sh [SUITE...]    without names: all
#   scripts/release-check.sh --table       runs nothing
#
# bin/release-check has a log and a result for each suite. Remove SUITE.result to repeat one that has passed. The exit
# status is 0 if the selected suites have all passed on this commit, 1 if not, 2 for wrong usage, and 130 after a signal.
#
# A second run cannot wash out a failure. Each suite gets a SEED that follows from the commit, so it tries the same
# histories again. The log of a failed run is kept. If timing decides, and a later run passes, the table says so.
set -euo pipefail

cd "$(dirname "$0")/.."
PATH=$PATH:/usr/sbin:/sbin
out=bin/release-check
time_max=2h     # for one suite, which has hung by then
stop_seconds=60 # for a suite to stop its servers

refuse() {
	echo "release-check: $1" >&2
	exit 2
}

suites=()
declare -A track_of planned needs commands
read_suites() {
	local name track minutes programs command
	while read -r name track minutes programs command; do
		suites+=("$name")
		track_of[$name]=$track
		planned[$name]=$minutes
		needs[$name]=${programs#-}
		commands[$name]=$command
	done < <(grep '^[^#]' scripts/release-suites.txt)
	[[ ${#suites[@]} -gt 0 ]] || refuse "scripts/release-suites.txt lists no suites"
}

# clear_settings removes the caller's variables that would make a suite test less, or test another program.
clear_settings() {
	local settings
	mapfile -t settings < <(sed -n 's/^\([A-Z_]*\) ?=.*/\1/p' Makefile scripts/*.mk | grep -vxE 'GO|DIR|KILLDIR|DIFFPORT')
	unset "${settings[@]}" MAKEFLAGS MAKELEVEL WITHOUT RUN TESTS INSTALL KAFKA OLD
}

# lacking SUITE: prints what the suite needs and this machine lacks, with a space before each.
lacking() {
	local need
	for need in ${needs[$1]//,/ }; do
		case $need in
		root) [[ $EUID -eq 0 ]] ;;
		*) command -v "$need" >/dev/null ;;
		esac || printf ' %s' "$need"
	done
}

# save SUITE SECONDS RESULT
save() {
	echo "$commit $2 $3" >"$out/$1.new"
	mv "$out/$1.new" "$out/$1.result"
}

has_passed() { grep -qsxE "$commit [0-9]+ passed.*" "$out/$1.result"; }

# seed_of SUITE: prints a number above 0, which the suites would take for a random seed.
seed_of() { echo $(($(cksum <<<"$commit $1" | cut -d ' ' -f 1) + 1)); }

# failure_log SUITE N: prints the file that keeps the log of the suite's Nth failure on this commit.
failure_log() { echo "$out/$1.${commit:0:8}.failed-$2.log"; }

# failures SUITE: prints how often it has failed on this commit.
failures() {
	local n=0
	while [[ -e $(failure_log "$1" $((n + 1))) ]]; do n=$((n + 1)); done
	echo "$n"
}

is_unchanged() { [[ $(git rev-parse HEAD) == "$commit" && -z $(git status --porcelain --untracked-files=no) ]]; }

# stop GROUP: ends the processes that remain in a process group.
stop() {
	local end=$((SECONDS + stop_seconds))
	kill -TERM -- "-$1" 2>/dev/null || return 0
	while kill -0 -- "-$1" 2>/dev/null; do
		if ((SECONDS >= end)); then
			kill -KILL -- "-$1"
			return
		fi
		sleep 0.1
	done
}

# execute SUITE: runs its command until it ends or a signal comes, and returns its status. The command has no terminal,
# so a question for a password fails instead of waiting unseen.
execute() {
	local group status=0
	setsid env --default-signal "SEED=$(seed_of "$1")" timeout --verbose --kill-after "$stop_seconds" "$time_max" \
		bash -c "${commands[$1]}" </dev/null &>"$out/$1.log" 9>&- &
	group=$!
	((interrupted)) || wait "$group" || status=$?
	stop "$group"
	return "$status"
}

# run SUITE: runs it, and saves its result. Descriptor 9 must be the suite's lock file.
run() {
	local began=$SECONDS result=passed status=0 missing attempt kept
	if ! flock --nonblock 9; then
		echo "$1: another release-check is running it"
		return
	fi
	missing=$(lacking "$1")
	if [[ -n $missing ]]; then
		save "$1" 0 "not run: needs$missing"
		return
	fi
	echo "$(date +%T) SEED=$(seed_of "$1") ${commands[$1]} >$out/$1.log"
	save "$1" 0 "not finished" # This stays if the script is killed.
	attempt=$(($(failures "$1") + 1))
	execute "$1" || status=$?
	if ((interrupted)); then
		result=interrupted
	elif ! is_unchanged; then
		result="invalid: the checkout changed meanwhile"
	elif ((status != 0)); then
		kept=$(failure_log "$1" "$attempt")
		cp "$out/$1.log" "$kept"
		result=FAILED
		((attempt == 1)) || result+=" again"
		result+=" with SEED=$(seed_of "$1"): see $kept"
	elif ((attempt > 1)); then
		result="passed in run $attempt: see $(failure_log "$1" 1)"
	fi
	save "$1" $((SECONDS - began)) "$result"
	[[ $result != FAILED* ]] || tail -n 20 "$out/$1.log"
	echo "$(date +%T) $1: $result"
}

# run_track TRACK SUITE...: runs those that belong to the track and have not passed. It needs a shell of its own.
run_track() {
	local name
	trap 'interrupted=1' INT TERM HUP
	for name in "${@:2}"; do
		if ((interrupted)) || ! is_unchanged; then return 0; fi
		[[ ${track_of[$name]} == "$1" ]] || continue
		has_passed "$name" || run "$name" 9>"$out/$name.lock"
	done
}

tracks() { printf '%s\n' "${track_of[@]}" | sort -u; }

# interrupt passes a signal on to the tracks.
interrupt() {
	local running
	interrupted=1
	mapfile -t running < <(jobs -p)
	kill -TERM "${running[@]}" 2>/dev/null || true
}

# run_all SUITE...: runs those that have not passed. It first says what is lacking, so that it can be installed meanwhile.
run_all() {
	local name missing track
	mkdir -p "$out"
	for name; do
		missing=$(lacking "$name")
		[[ -z $missing ]] || has_passed "$name" || echo "$name cannot run without$missing."
	done
	trap interrupt INT TERM HUP
	for track in $(tracks); do
		run_track "$track" "$@" &
	done
	until wait; do :; done # A signal ends the wait while the tracks still stop their suites.
}

row() { printf '%-16s  %-7s  %-8s  %7s  %7s  %s\n' "$@"; }

duration() { printf '%dm%02ds' $(($1 / 60)) $(($1 % 60)); }

# largest NUMBER...
largest() { printf '%s\n' "$@" | sort -n | tail -n 1; }

# show_table ends with a row for all suites, which has the time of the longest track.
show_table() {
	local name track tested seconds result passed=0 unsteady=
	local -A track_seconds track_minutes
	echo
	row SUITE TRACK COMMIT TOOK PLANNED RESULT
	for name in "${suites[@]}"; do
		track=${track_of[$name]} tested=- seconds=0 result="not run"
		[[ ! -s $out/$name.result ]] || read -r tested seconds result <"$out/$name.result"
		[[ $tested == - || $tested == "$commit" ]] || result="outdated ($result)"
		row "$name" "$track" "${tested:0:8}" "$(duration "$seconds")" "${planned[$name]}m" "$result"
		track_seconds[$track]=$((${track_seconds[$track]:-0} + seconds))
		track_minutes[$track]=$((${track_minutes[$track]:-0} + ${planned[$name]}))
		[[ $result != passed* ]] || passed=$((passed + 1))
		[[ $result != "passed in run"* ]] || unsteady+=" $name"
	done
	seconds=$(largest "${track_seconds[@]}")
	row all - "${commit:0:8}" "$(duration "$seconds")" "$(largest "${track_minutes[@]}")m" "$passed of ${#suites[@]} passed"
	echo
	echo "The nightly workflow has the full length of the suites that scripts/release-suites.txt shortens."
	if ((passed < ${#suites[@]})); then
		echo "Commit ${commit:0:8} cannot be released yet. \"make release-check\" runs the suites that remain."
	elif [[ -n $unsteady ]]; then
		echo "Commit ${commit:0:8} has failed before it passed. Do not release it until you know the cause in:$unsteady."
	else
		echo "Commit ${commit:0:8} can be released."
	fi
}

read_suites
commit=$(git rev-parse HEAD) || refuse "results belong to a commit, so run this in a git clone"
selected=("${suites[@]}")
interrupted=0
if [[ $* != --table ]]; then
	[[ $# -eq 0 ]] || selected=("$@")
	for name in "${selected[@]}"; do
		[[ -n ${commands[$name]:-} ]] || refuse "there is no suite $name; want some of: ${suites[*]}"
	done
	[[ -z $(git status --porcelain) ]] || refuse 'results belong to a commit, so commit or stash what "git status" lists'
	clear_settings
	run_all "${selected[@]}"
fi
show_table
((interrupted == 0)) || exit 130
for name in "${selected[@]}"; do
	has_passed "$name" || exit 1
done
