#!/usr/bin/env bash
# Copies the manual and the deployment files of a release archive into a directory. An archive has no
# source code, so links to source files become their paths in a clone, and the Compose files ask for a clone.
#
#   scripts/release-files.sh DIR
set -euo pipefail

to=$(realpath -m "${1:?name the directory}")
cd "$(dirname "$0")/.."
deploy=cmd/oncelog/deploy

rm -rf "$to"
mkdir -p "$to"
cp -R --parents LICENSE README.md CHANGELOG.md CONTRIBUTING.md docs broker/differences.md \
	"$deploy"/{Dockerfile,compose.yaml,compose-cluster.yaml,oncelog.service,oncelog.socket,alerts.yaml,kubernetes} "$to"
sed -i "s|context: \.\./\.\./\.\.$|context: \${CLONE:?set it to the path or the git URL of a clone}|" "$to/$deploy"/compose*.yaml
# The manual names these files by their paths in the repository. deploy/ has them under shorter paths.
cp -R "$to/$deploy" "$to/deploy"

# A link whose target is not in the repository either stays as it is, so that the check reports it.
scripts/dead-links.sh "$to" | while IFS=$'\t' read -r page link; do
	target=$(realpath -m --relative-to . "$(dirname "$page")/$link")
	if [[ -e $target ]]; then
		sed -i -E "s|\[([^][]*)\]\(${link//./\\.}(#[^)]*)?\)|\1 (\`$target\`)|g" "$to/$page"
	fi
done
