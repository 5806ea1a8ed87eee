#!/usr/bin/env bash
# "make costs-since": costs-since.sh COMMIT runs the suite internal/test/costs of this checkout on the product of an
# earlier commit, from release 0.7.0 on. It prints the operations that the commit lacks, the counts that grew too much
# with the size of a store, and those that have more than doubled or halved since. All counts stay in bin/costs.
# It fails if a count has more than doubled, unless explained.txt in that suite gives the reason.
set -euo pipefail
cd "$(dirname "$0")/.."
go=${GO:-go} suite=internal/test/costs

commit=$(git rev-parse --quiet --verify --short=8 "${1:-}^{commit}") || {
	echo "costs-since: the git history of this checkout has no commit '${1:-}'. Name one with COMMIT=, or run 'git fetch --unshallow'." >&2
	exit 2
}
source=$PWD/bin/costs/$commit # A fixed path lets Go use its build cache again.
rm -rf "$source"
mkdir -p "$source"
trap 'rm -rf "$source"' EXIT
git archive "$commit" | tar -x -C "$source"
rm -rf "${source:?}/$suite"
cp -R "$suite" "$source/$suite"

# An explanation applies only if the cost was added after the commit.
while read -r last rest; do
	if git merge-base --is-ancestor "$commit" "$last"; then echo "$last $rest"; fi
done < <(grep '^[^#]' "$suite/explained.txt") >"$source/$suite/explained.txt"

cd "$source/$suite"
status=0
"$go" test -vet=off -timeout 30m -run '^TestCosts$' -costs.earlier="$source.txt" || status=$?
echo "The counts of $commit are in bin/costs/$commit.txt, and those of this checkout in $suite/costs.txt."
exit "$status"
