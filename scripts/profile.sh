#!/usr/bin/env bash
# Records the profile with which the command is optimised for a release: the engine under the
# benchmark suite, and the broker under the clients of bench/peers. Other programs may run meanwhile.
#
#   scripts/profile.sh DIR FILE      the directory for the data; the profile to write
#   ADMIN                            a free address for the broker's profiles; default 127.0.0.1:9645
set -euo pipefail

dir=$(cd "${1:?name the directory for the data}" && pwd)
to=${2:?name the profile to write}
go=${GO:-go}
admin=${ADMIN:-127.0.0.1:9645}
work=$(mktemp -d)
clients=
trap '[[ -z $clients ]] || kill "$clients" 2>/dev/null; rm -rf "$work"' EXIT

"$go" build -trimpath -o "$work/oncelog" ./cmd/oncelog
"$go" build -C bench/peers -o "$work/brokers" ./brokers

"$work/oncelog" bench suite --rounds 3 --length 200ms --bytes 16MiB --dir "$dir" --limits=false --only burst,flush,shared-flush,read,transaction --profile "$work/suite" >/dev/null

KAFKA_ONCELOG_ADMIN_ADDRESS=$admin "$work/brokers" -program "$work/oncelog" -dir "$dir" -without fsync,kafka,kfake \
	-only transactions,throughput,lean -rounds 1 -time 1s >/dev/null 2>"$work/log" &
clients=$!
n=0
while kill -0 "$clients" 2>/dev/null; do
	# Before the broker listens, and when it stops, there is none.
	if curl --silent --fail --noproxy '*' --output "$work/part" "http://$admin/debug/pprof/profile?seconds=2"; then
		mv "$work/part" "$work/broker$((n += 1)).pprof"
	else
		sleep 0.2
	fi
done
wait "$clients" || { cat "$work/log" >&2; exit 1; }
clients=

# Without labels, samples with the same calls become one.
"$go" tool pprof -proto -taghide=. "$work"/suite/cpu.pprof "$work"/broker*.pprof >"$work/merged"
mv "$work/merged" "$to"
