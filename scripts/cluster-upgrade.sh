#!/usr/bin/env bash
# "make cluster-upgrade": cluster-upgrade.sh TAGS builds this checkout and the last release, and upgrades
# three nodes from one to the other under writes. See TestUpgrade in internal/test/clusterchaos.
# Before that, it gives the last release prepared transactions; see internal/test/releases.
#
# RELEASE is the commit of the release. OLD names its command, if that is built already. PORT is the
# first of 15 ports, and SEED fixes the lengths of the pauses.
set -euo pipefail
cd "$(dirname "$0")/.."
go=${GO:-go}
old=$(scripts/build-release.sh)
"$go" build -tags "$1" -o bin/oncelog ./cmd/oncelog
"$go" test -vet=off -tags "$1" -count=1 -run '^TestOld_' ./internal/test/releases -releases.old="$old"
rm -rf bin/cluster-upgrade
"$go" test -vet=off -tags "$1" -count=1 -timeout 30m -v -run '^TestUpgrade$' ./internal/test/clusterchaos \
	-chaos.oncelog="$PWD/bin/oncelog" -chaos.old="$old" -chaos.port="${PORT:-22000}" -chaos.seed="${SEED:-0}" \
	-chaos.dir="$PWD/bin/cluster-upgrade" -chaos.failures="$PWD/bin/cluster-failures"
"$go" test -vet=off -tags "$1" -count=1 -run '^TestOAuth_EarlierLeader$' ./broker -oauth.old="$old"
