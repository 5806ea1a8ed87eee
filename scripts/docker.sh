#!/usr/bin/env bash
# Runs a Docker engine of its own, with the image "oncelog" built from this clone.
#
#   scripts/docker.sh test             starts the engine, runs docker-checks.sh and stops the engine ("make docker")
#   scripts/docker.sh start            starts the engine, and builds the image
#   scripts/docker.sh run COMMAND...   runs a command, such as bash, that reaches the engine and its published ports
#   scripts/docker.sh stop             stops the engine, and removes its images, containers and volumes
#
# The engine has its own namespaces and directories, so it has no network, and leaves another engine of the machine
# alone. It uses no registry: a stand-in for the base image has the machine's Go and the modules. The script needs root,
# and either Docker or Debian 12, whose packages it unpacks. They stay in bin/docker, with the log and Go's build cache.
set -euo pipefail

[[ $EUID -eq 0 ]] || exec sudo --preserve-env env PATH="$PATH" "$0" "$@"

caller=$PWD
cd "$(dirname "$0")/.."
out=$PWD/bin/docker
engine=$out/engine # a link to the temporary directory of the running engine
packages=$out/packages
dockerfile=cmd/oncelog/deploy/Dockerfile
cgroup=oncelog-docker # It is relative, so the limits of the caller apply to the containers too.
go=${GO:-go}

PATH=$PATH:/usr/sbin:/sbin:$packages/usr/sbin:$packages/usr/bin
unset DOCKER_CONTEXT DOCKER_TLS_VERIFY
export DOCKER_HOST=unix://$engine/docker.sock DOCKER_CONFIG=$engine/client

fail() {
	echo "${0##*/}: $1" >&2
	exit 2
}

# unpack DIR PACKAGE...: unpacks packages into a directory without installing them, unless it exists.
unpack() {
	[[ ! -d $1 ]] || return 0
	local package downloads
	downloads=$(mktemp -d "$engine/downloads.XXXXXX")
	flock --close /var/lib/apt apt-get update -qq
	(cd "$downloads" && apt-get -qq -o APT::Sandbox::User=root download "${@:2}")
	for package in "$downloads"/*.deb; do dpkg -x "$package" "$downloads/files"; done
	rm -rf "$downloads/files/usr/share/doc" # The linter would check its links.
	mv "$downloads/files" "$1"
}

install_tools() {
	unpack "$out/busybox" busybox-static
	if ! command -v dockerd >/dev/null; then
		unpack "$packages" docker.io containerd runc iptables libip{4,6}tc2 libxtables12 libmnl0 libnftnl11 libnfnetlink0 libnetfilter-conntrack3
		ln -s xtables-nft-multi "$packages/usr/sbin/iptables"
	fi
	mkdir -p "$DOCKER_CONFIG/cli-plugins"
	docker compose version &>/dev/null || ln -s "$(scripts/tools.sh --path docker-compose)" "$DOCKER_CONFIG/cli-plugins/"
}

# daemon is the first process in the new namespaces. The mounts hide the sockets and the settings of another engine.
daemon() {
	local state libraries
	state=$(realpath "$engine")
	libraries=$packages/usr/lib/$(uname -m)-linux-gnu
	[[ ! -d $libraries ]] || export LD_LIBRARY_PATH=$libraries XTABLES_LIBDIR=$libraries/xtables
	mkdir "$state"/{etc,etc-work}
	mount -t overlay -o "lowerdir=/etc,upperdir=$state/etc,workdir=$state/etc-work" overlay /etc
	mount -t tmpfs tmpfs /run
	mount -t tmpfs tmpfs /opt
	rm -rf /etc/docker /etc/resolv.conf
	touch /etc/resolv.conf
	ip link set lo up
	dockerd --host "unix://$state/docker.sock" --data-root "$state/data" --dns 127.0.0.1 \
		--exec-opt native.cgroupdriver=cgroupfs --cgroup-parent "$cgroup"
}

start_engine() {
	setsid unshare --net --mount --pid --mount-proc --kill-child scripts/docker.sh daemon </dev/null &>"$out/engine.log" &
	echo $! >"$engine/pid"
	for _ in {1..120}; do
		! docker version &>/dev/null || return 0
		is_running || break
		sleep 1
	done
	fail "the engine does not start; see $out/engine.log"
}

is_running() { [[ -f $engine/pid ]] && grep -qsa docker.sh "/proc/$(<"$engine/pid")/cmdline"; }

# import_base imports the stand-in for the image of the build stage. Its build cache is that of the last build.
import_base() {
	local root=$engine/base modules=$engine/modules
	mkdir -p "$root"/{bin,etc/ssl/certs,tmp,usr/local} "$out/cache"
	cp "$(find "$out/busybox" -type f -path '*bin/busybox')" "$root/bin/"
	chroot "$root" /bin/busybox --install /bin
	cp /etc/ssl/certs/ca-certificates.crt "$root/etc/ssl/certs/"
	GOPROXY=file://$("$go" env GOMODCACHE)/cache/download,$("$go" env GOPROXY) GOMODCACHE=$modules "$go" mod download
	ln -s "$("$go" env GOROOT)" "$root/usr/local/go"
	ln -s "$modules/cache/download" "$out/cache" "$root/"
	tar -c --dereference --exclude testdata --exclude '*_test.go' --exclude ./usr/local/go/test -C "$root" . |
		docker import --change 'ENV PATH=/usr/local/go/bin:/bin GOPATH=/go GOCACHE=/cache GOPROXY=file:///download' - \
			"$(awk '$1 == "FROM" {print $2; exit}' "$dockerfile")" >/dev/null
}

build_image() {
	local container
	echo "Building the image. The first time, this takes several minutes."
	docker build --quiet --target build -t oncelog-build -f "$dockerfile" .
	docker build --quiet -t oncelog -f "$dockerfile" .
	container=$(docker create oncelog-build true)
	rm -rf "$out/cache"
	docker cp "$container:/cache" "$out/cache"
	docker rm "$container" >/dev/null
}

start() {
	! is_running || fail "the engine runs already; stop it with '$0 stop'"
	stop
	mkdir -p "$out"
	ln -s "$(mktemp -d)" "$engine"
	trap stop EXIT
	install_tools
	start_engine
	import_base
	build_image
}

run() {
	is_running || fail "no engine runs; start it with '$0 start'"
	nsenter --target "$(<"$engine/pid")" --net "$@"
}

# stop kills the first process of the namespaces, and with it all others.
stop() {
	if is_running; then
		local pid first
		pid=$(<"$engine/pid")
		first=$(pgrep --parent "$pid")
		kill -KILL "$first"
		timeout 60 tail --pid "$pid" -f /dev/null
		find /sys/fs/cgroup -depth -type d \( -name "$cgroup" -o -path "*/$cgroup/*" \) -exec rmdir --ignore-fail-on-non-empty {} +
	fi
	[[ ! -L $engine ]] || rm -rf --one-file-system "$(realpath -m "$engine")" "$engine"
}

case ${1:-} in
test)
	start
	run scripts/docker-checks.sh
	;;
start)
	start
	trap - EXIT
	;;
run) cd "$caller" && run "${@:2}" ;;
stop) stop ;;
daemon) daemon ;;
*) fail "want test, start, run COMMAND or stop" ;;
esac
