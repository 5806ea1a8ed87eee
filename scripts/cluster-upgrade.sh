#!/usr/bin/env bash
# "make cluster-upgrade": cluster-upgrade.sh TAGS builds this checkout and the releases 0.3.0 to 0.12.0, and
# upgrades three nodes of each under writes. See TestUpgrade in internal/test/clusterchaos.
# It also gives release 0.3.0 prepared transactions; see internal/test/releases.
#
# RELEASES selects releases, as in RELEASES="0.7.0 0.6.0". OLD names the command of 0.3.0, PREVIOUS that of 0.4.0,
# LAST that of 0.5.0 and LATEST that of 0.6.0, if they are built already. Others are kept as bin/oncelog-COMMIT.
# PORT is the first of 15 ports, and SEED fixes the lengths of the pauses.
set -euo pipefail
cd "$(dirname "$0")/.."
go=${GO:-go}
declare -A commits=([0.3.0]=c8f778cd [0.4.0]=75402b53 [0.5.0]=cd569590 [0.6.0]=b48a34e8 [0.7.0]=2b98c87e [0.8.0]=95ff4b85
	[0.9.0]=5cb8d95a [0.10.0]=f0af0750 [0.11.0]=3d242ebc [0.12.0]=0c183f00)
declare -A built=([0.3.0]=${OLD:-} [0.4.0]=${PREVIOUS:-} [0.5.0]=${LAST:-} [0.6.0]=${LATEST:-})
"$go" build -tags "$1" -o bin/oncelog ./cmd/oncelog
for version in ${RELEASES:-$(printf '%s\n' "${!commits[@]}" | sort -rV)}; do
	commit=${commits[$version]:?there is no release $version with a cluster}
	release=$(RELEASE=$commit OLD=${built[$version]:-} scripts/build-release.sh)
	rm -rf bin/cluster-upgrade
	"$go" test -vet=off -tags "$1" -count=1 -timeout 30m -v -run '^TestUpgrade$' ./internal/test/clusterchaos \
		-chaos.oncelog="$PWD/bin/oncelog" -chaos.old="$release" -chaos.port="${PORT:-22000}" -chaos.seed="${SEED:-0}" \
		-chaos.dir="$PWD/bin/cluster-upgrade" -chaos.failures="$PWD/bin/cluster-failures"
	if [[ $version == 0.3.0 ]]; then
		"$go" test -vet=off -tags "$1" -count=1 -run '^TestOld_' ./internal/test/releases -releases.old="$release"
		"$go" test -vet=off -tags "$1" -count=1 -run '^TestOAuth_EarlierLeader$' ./broker -oauth.old="$release"
	fi
done
