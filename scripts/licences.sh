#!/usr/bin/env bash
# Copies the licences of Go and of every module in the command into a directory, a file for each.
#
#   scripts/licences.sh DIR
set -euo pipefail

to=${1:?name the directory}
go=${GO:-go}
rm -rf "$to"
mkdir -p "$to"

# copy NAME DIR
copy() {
	local files
	mapfile -t files < <(find "$2" -maxdepth 1 -type f \( -iname 'licen[cs]e*' -o -iname 'copying*' -o -iname 'notice*' \) | LC_ALL=C sort)
	if [[ ${#files[@]} -eq 0 ]]; then
		echo "licences: $1 has none in $2" >&2
		exit 1
	fi
	cat "${files[@]}" >"$to/${1//\//_}.txt"
}

copy go "$("$go" env GOROOT)"
modules=$(for os in linux darwin windows; do
	GOOS=$os "$go" list -deps -f '{{with .Module}}{{if not .Main}}{{.Path}} {{.Dir}}{{end}}{{end}}' ./cmd/oncelog || exit 1
done | sort -u)
while read -r name dir; do
	copy "$name" "$dir"
done <<<"$modules"
