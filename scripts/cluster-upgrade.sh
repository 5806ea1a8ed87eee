#!/usr/bin/env bash
# "make cluster-upgrade": cluster-upgrade.sh TAGS builds this checkout and the releases 0.3.0 to 0.6.0, and
# upgrades three nodes of each under writes. See TestUpgrade in internal/test/clusterchaos.
# Before that, it gives release 0.3.0 prepared transactions; see internal/test/releases.
#
# OLD names the command of 0.3.0, PREVIOUS that of 0.4.0, LAST that of 0.5.0 and LATEST that of 0.6.0, if they are
# built already.
# PORT is the first of 15 ports, and SEED fixes the lengths of the pauses.
set -euo pipefail
cd "$(dirname "$0")/.."
go=${GO:-go}
old=$(scripts/build-release.sh)
previous=$(RELEASE=75402b53 OLD=${PREVIOUS:-} scripts/build-release.sh)
last=$(RELEASE=cd569590 OLD=${LAST:-} scripts/build-release.sh)
latest=$(RELEASE=b48a34e8 OLD=${LATEST:-} scripts/build-release.sh)
"$go" build -tags "$1" -o bin/oncelog ./cmd/oncelog
"$go" test -vet=off -tags "$1" -count=1 -run '^TestOld_' ./internal/test/releases -releases.old="$old"
for release in "$latest" "$last" "$previous" "$old"; do
	rm -rf bin/cluster-upgrade
	"$go" test -vet=off -tags "$1" -count=1 -timeout 30m -v -run '^TestUpgrade$' ./internal/test/clusterchaos \
		-chaos.oncelog="$PWD/bin/oncelog" -chaos.old="$release" -chaos.port="${PORT:-22000}" -chaos.seed="${SEED:-0}" \
		-chaos.dir="$PWD/bin/cluster-upgrade" -chaos.failures="$PWD/bin/cluster-failures"
done
"$go" test -vet=off -tags "$1" -count=1 -run '^TestOAuth_EarlierLeader$' ./broker -oauth.old="$old"
