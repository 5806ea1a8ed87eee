#!/usr/bin/env bash
# Installs what "make test-sql" needs and the machine lacks, from the packages of Debian or Ubuntu:
# the PostgreSQL server, SQLite's library, a C compiler and curl.
set -euo pipefail

missing=()
command -v initdb >/dev/null || compgen -G '/usr/lib/postgresql/*/bin/initdb' >/dev/null || missing+=(postgresql)
command -v cc >/dev/null && cc -E - <<<'#include <sqlite3.h>' &>/dev/null || missing+=(gcc libc6-dev libsqlite3-dev)
command -v curl >/dev/null || missing+=(curl)
[[ ${#missing[@]} -gt 0 ]] || exit 0

if ! command -v apt-get >/dev/null; then
	echo "install-databases: install the equivalents of Debian's packages ${missing[*]}" >&2
	exit 2
fi
as_root=()
[[ $EUID -eq 0 ]] || as_root=(sudo)
flock --close /var/lib/apt "${as_root[@]}" apt-get update -qq
flock --close /var/lib/apt "${as_root[@]}" env DEBIAN_FRONTEND=noninteractive apt-get install -qq --no-install-recommends "${missing[@]}" >/dev/null
