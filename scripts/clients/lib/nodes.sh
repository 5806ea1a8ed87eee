# What start_broker and kill_broker do with NODES above 1. The nodes share a block of ports, which has
# a row for clients, one for other nodes, and one for a second listener.

# node_port ROW NODE
node_port() { echo $(($(cat "$WORK/ports") + $1 * NODES + $2 - 1)); }

# node_address NODE: where it listens for clients. That of node 1 is BROKER.
node_address() {
	if [[ $1 -eq 1 ]]; then cat "$WORK/address"; else echo "127.0.0.1:$(node_port 0 "$1")"; fi
}

node_lives() { [[ -e $WORK/broker$1.pid ]] && lives "$(cat "$WORK/broker$1.pid")"; }

# ask_cluster ARGUMENT…: runs "oncelog cluster".
ask_cluster() {
	local node servers=
	for ((node = 1; node <= NODES; node++)); do servers+=,$(node_address "$node"); done
	"$ONCELOG" cluster "$@" --timeout 2m --server "${servers#,}"
}

leader_node() {
	ask_cluster status --wait -o json | sed -n 's/.*"leader":\([0-9]*\).*/\1/p' || fail "the nodes are not in sync: see $LOGS"
}

# start_nodes FLAG…: starts the nodes that do not run, and waits until all are in sync. If none ran,
# node LEADER (2) gets the lead, so that clients begin at a follower.
start_nodes() {
	local node started=0
	[[ -e $WORK/ports ]] || free_port $((3 * NODES)) >"$WORK/ports"
	BROKER=${BROKER:-127.0.0.1:$(node_port 0 1)}
	echo "$BROKER" >"$WORK/address"
	for ((node = 1; node <= NODES; node++)); do
		node_lives "$node" || {
			start_node "$node" "$@"
			started=$((started + 1))
		}
	done
	{
		ask_cluster status --wait && if [[ $started -eq $NODES ]]; then ask_cluster lead "${LEADER:-2}" && ask_cluster status --wait; fi
	} >>"$LOGS/cluster.log" 2>&1 || fail "the nodes are not in sync: see $LOGS/cluster.log"
}

# start_node NODE FLAG…: the flags are those of one broker. Like virtual brokers, the nodes advertise
# consecutive ports.
start_node() {
	local node=$1 other list= flags=()
	shift
	for ((other = 1; other <= NODES; other++)); do list+=,$other=127.0.0.1:$(node_port 1 "$other"); done
	while [[ $# -gt 0 ]]; do
		case $1 in
		--virtual-brokers) shift ;;
		--advertise) flags+=("$1" "${2%:*}:$((${2##*:} + node - 1))") && shift ;;
		--listen) [[ $node -eq 1 ]] && flags+=("$1" "$2") || flags+=("$1" "${2%:*}:$(node_port 2 "$node")") && shift ;;
		*) flags+=("$1") ;;
		esac
		shift
	done
	serve "$node" --listen "$(node_address "$node")" --node "$node" --cluster "${list#,}" "${flags[@]}"
}

# kill_nodes SIGNAL: SIGKILL ends the leader, another signal all nodes.
kill_nodes() {
	local node
	if [[ $1 == KILL ]]; then
		node=$(leader_node)
		end_process "$WORK/broker$node.pid" KILL
		return
	fi
	for ((node = 1; node <= NODES; node++)); do end_process "$WORK/broker$node.pid" "$1"; done
}
