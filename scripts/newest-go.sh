#!/usr/bin/env bash
# Runs a command with the newest patch release of the installed series of Go, which has the security fixes of the
# standard library. The go command downloads it like a module. If that is forbidden or fails, the command runs with the
# installed Go. It then says which Go it was, and why it may not be the newest. It also warns if the series is no
# longer supported, which is the case once two newer series have been released.
#
#   scripts/newest-go.sh COMMAND...
#
# GOTOOLCHAIN=local forbids the search. GOTOOLCHAIN=go1.27.5 selects that release, for example to repeat a build.
set -euo pipefail

[[ $# -gt 0 ]] || { echo "newest-go: name a command" >&2; exit 2; }
go=${GO:-go}
version=$("$go" env GOVERSION)
setting=$("$go" env GOTOOLCHAIN)
series=$(grep -oE '[0-9]+\.[0-9]+' <<<"$version" | head -n 1)

# release QUERY prints the newest release that matches. A release candidate counts only if no release does.
release() { "$go" list -m -f 'go{{.Version}}' "go@$1"; }

# minor VERSION prints 27 for go1.27.5.
minor() { cut -d . -f 2 <<<"$1"; }

doubt=
if [[ $setting != *auto ]]; then
	doubt="GOTOOLCHAIN is $setting"
elif ! newest=$(release "$series") || ! latest=$(release latest); then
	doubt="the releases of Go could not be listed"
elif ! GOTOOLCHAIN=$newest "$go" version >/dev/null; then
	doubt="$newest could not be downloaded"
else
	version=$newest
	export GOTOOLCHAIN=$newest
fi

"$@"

if [[ -n $doubt ]]; then
	echo "Warning: built with $version, which may not be the newest patch release, because $doubt." >&2
	echo "Before you publish the result, check that Go $series is still supported and has no later security fixes." >&2
elif (($(minor "$latest") >= $(minor "$series") + 2)); then
	echo "Warning: built with $version, but Go $series gets no more security fixes, because $latest has been released." >&2
	echo "Before you publish the result, build it again with one of the two newest series of Go." >&2
else
	echo "Built with $version, the newest patch release of Go $series."
fi
