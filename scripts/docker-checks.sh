#!/usr/bin/env bash
# Checks the image, the commands of the guide and the Compose files with the engine of docker.sh. It kills and removes
# containers and volumes, so do not run it with another engine.
set -u
clone=$(cd "$(dirname "$0")/.." && pwd)
# shellcheck source=scripts/checks.sh
source "$clone/scripts/checks.sh"

guide=$clone/docs/how-to/deploy.md
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work" || exit

diagnose() {
	local container
	docker ps --all
	for container in $(docker ps --all --quiet); do docker logs --tail 20 "$container"; done
}

quietly() { exits 0 '' "$@"; }

has_logged() { docker logs "$1" 2>&1 | grep -q -- "$2"; }

# serves NAME ARGUMENT...: starts a container, and waits until its broker is ready.
serves() { quietly docker run --detach --name "$@" && eventually has_logged "$1" '^oncelog serves'; }

is_healthy() { health 2>/dev/null | grep -qx ok; }

produce() { ./oncelog produce --topic orders --key-separator : --server "$1" <<<"key:$2" >/dev/null; }

# has SERVER VALUE...: reports whether the topic has exactly these values.
has() { exits 0 "^$(printf '%s ' "${@:2}")\$" ./oncelog consume --topic orders --format '%v ' --server "$1"; }

has_only_source() { exits 0 '^$' docker run --rm oncelog-build find /src -name .git -o -name bin -o -name docs -o -name testdata; }

# takes_advice PATH: mounts a new volume at a path of a Kafka image, and follows the broker's warning.
takes_advice() {
	local advice
	serves warned -v "kafka:$1" oncelog || return
	advice=$(docker logs warned 2>&1 | grep -o 'KAFKA_LOG_DIRS=[^ "]*') &&
		serves advised -v "kafka:$1" -e "$advice" oncelog &&
		quietly docker rm --force --volumes warned advised && quietly docker volume rm kafka
}

check_image() {
	local path
	check "the build copies only the source" has_only_source
	check "the image prints its version" exits 0 '^oncelog v' docker run --rm oncelog version
	check "it also takes --version" exits 0 '^oncelog v' docker run --rm oncelog --version
	check "the image runs a benchmark" quietly docker run --rm oncelog bench append --rounds 1 --length 100ms
	check "the image serves without arguments" serves anonymous oncelog
	check "an anonymous volume gets a warning" has_logged anonymous 'lost with the container'
	mkdir host
	check "a host directory gets advice" exits 2 'chown -R 65532:65532' docker run --rm -v "$work/host:/data" oncelog
	chown -R 65532:65532 host
	check "that advice works" serves host -v "$work/host:/data" oncelog serve --advertise localhost
	check "the broker closes that directory to other users" exits 0 '^750$' stat -c %a host
	install -m 600 /dev/null key.pem
	check "a key that only root can read gets advice" exits 2 'chown -R 65532:65532' \
		docker run --rm -v "$work/key.pem:/key.pem" oncelog --node 1 --cluster 1=localhost:9191 --cluster-key /key.pem
	for path in /var/lib/kafka /tmp/kafka-logs /tmp/kraft-combined-logs /bitnami /bitnami/kafka /kafka; do
		check "the advice for a volume at $path works" takes_advice "$path"
	done
	quietly docker cp anonymous:/oncelog .
	quietly docker rm --force anonymous host
}

# damage changes a value in the volume "oncelog", as a bad disk would.
damage() {
	local segment position
	segment=$(docker volume inspect --format '{{.Mountpoint}}' oncelog)/orders-0/00000000000000000000.log
	position=$(grep -boa "$1" "$segment" | cut -d: -f1) && printf X | dd of="$segment" bs=1 seek="$position" conv=notrunc status=none
}

# guide_serves NAME TEXT: runs the guide's block with the text, without its build, and waits until the broker is ready.
guide_serves() {
	sed "/^docker build/d; s/^docker run -p/docker run --detach --name $1 -p/; s/log1.example/192.0.2.5/" "$guide" >guide.md
	quietly follow guide.md "$2" && eventually has_logged "$1" '^oncelog serves'
}

# check_password opens the volume "oncelog" to the network.
check_password() {
	local consume=(./oncelog consume --topic orders --format '%v ' --timeout 10s --server 192.0.2.5:9093)
	mkdir config
	check "the guide creates a key and a password" secure_files "$clone/docs/how-to/secure.md" "$work/config"
	check "the guide opens the port" guide_serves opened SASL_SSL
	check "a client with the password reads at the machine's address" exits 0 '^apples plums $' "${consume[@]}" --client-config config/admin.properties
	sed '/^sasl/d; s/SASL_SSL/SSL/' config/admin.properties >anonymous.properties
	check "a client without it reads nothing" exits 2 '' "${consume[@]}" --client-config anonymous.properties
	check "the admin address stays on this machine" only_local 9644
	quietly docker rm --force opened
	check "a start without the properties is refused" exits 2 'start with your file' docker run --rm -v oncelog:/data oncelog
}

# The container has the name that stands for it in the guide.
check_guide() {
	local ports=(-p 127.0.0.1:9092:9092 -p 127.0.0.1:9644:9644) value
	check "the broker serves a named volume" guide_serves CONTAINER '--advertise localhost'
	check "it is healthy" eventually is_healthy
	check "it listens on this machine only" only_local 9092 9644
	check "it creates a topic" quietly ./oncelog topic create orders --server localhost:9092
	for value in apples pears plums; do check "it takes $value" produce localhost:9092 $value; done
	check "the volume is backed up while it runs" exits 0 sound follow "$guide" 'backup /data'
	check "the backup is as private as the volume" exits 0 '^700$' stat -c %a backups/today
	check "a backup in the container gets a warning" exits 0 'is lost with' docker run --rm -v oncelog:/data oncelog backup /data /tmp/today
	check "it stops cleanly" exits 0 '^0$' bash -c 'docker stop -t 40 CONTAINER >/dev/null && docker wait CONTAINER'
	check "the volume is damaged" damage pears
	check "verify finds the damage" exits 1 damaged follow "$guide" 'verify /data'
	check "the volume is repaired" exits 0 repaired follow "$guide" '--apply'
	check "it is healthy again" eventually is_healthy
	check "it serves the other records" has localhost:9092 apples plums
	quietly docker rm --force CONTAINER
	check "the backup is restored" quietly follow "$guide" oncelog-restored
	check "the broker serves the new volume" serves restored "${ports[@]}" -v oncelog-restored:/data oncelog --advertise localhost
	check "it has all records" has localhost:9092 apples pears plums
	quietly docker rm --force restored
}

compose() { docker compose --file "$clone/cmd/oncelog/deploy/$file" "$@"; }

up() { quietly compose up --wait --wait-timeout 300 "$@"; }

check_compose() {
	local file=compose.yaml
	check "Compose builds and starts a broker" up --build
	check "it listens on this machine only" only_local 9092 9644
	check "it takes a record" produce localhost:9092 apples
	check "other containers reach it" exits 0 orders docker run --rm --network oncelog_default oncelog topic list --server oncelog:19092
	quietly compose down
	check "Compose runs a command on its volume" exits 0 sound compose run --rm oncelog verify /data
	check "the next container starts" up
	check "it has the record" has localhost:9092 apples
	quietly compose down --volumes
}

# leader prints the service that leads the cluster.
leader() { ./oncelog cluster status --server "$nodes" | awk '$3 == "leader" {sub(/:.*/, "", $2); print $2}' | grep .; }

in_sync() { quietly ./oncelog cluster status --wait --timeout 2m --server "$nodes"; }

check_cluster() {
	local file=compose-cluster.yaml nodes=localhost:9091,localhost:9092,localhost:9093 network=oncelog-cluster_default node
	check "Compose builds and starts three nodes" up --build
	check "they listen on this machine only" only_local 909{1,2,3} 964{1,2,3}
	check "they take a record" produce $nodes apples
	node=$(eventually leader)
	check "the leader is killed" quietly compose kill "$node"
	check "the others take a record" produce $nodes pears
	check "the killed node returns" up
	check "all nodes are in sync" in_sync
	node=$(eventually leader)
	check "the leader loses its network" quietly docker network disconnect $network "$(compose ps --quiet "$node")"
	check "the others take a record" produce $nodes plums
	check "its network returns" quietly docker network connect --alias "$node" $network "$(compose ps --quiet "$node")"
	check "all nodes are in sync again" in_sync
	check "they have each record once" has $nodes apples pears plums
	quietly compose down --volumes
}

check "the engine's own network gets another address" ip address replace 192.0.2.5/32 dev lo
check_image
check_guide
check_password
check_compose
check_cluster
echo "ALL PASSED"
