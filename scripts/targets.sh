#!/usr/bin/env bash
# Lists the targets of make in their groups, within 100 columns.
#
#   scripts/targets.sh short|all MAKEFILE...
#
# A line "##@ TITLE" begins a group, and "## TEXT" after a target describes it. With "short", only the targets of the
# first group are described.
set -euo pipefail

# row LABEL TEXT: prints the text beside its label.
row() {
	local label=$1 line
	fold -sw 75 <<<"$2" | while read -r line; do
		printf '%-23s %s\n' "$label" "$line"
		label=
	done
}

# targets TITLE: prints the name and the description of each target in a group.
targets() {
	sed -nE "/^##@ $1\$/,/^##@ /s/^([a-z0-9-]+):.*## /\\1 /p" "${files[@]}"
}

files=("${@:2}")
detail=all
sed -n 's/^##@ //p' "${files[@]}" | while read -r title; do
	if [[ $detail == all ]]; then
		echo "$title:"
		targets "$title" | while read -r name text; do row "  make $name" "$text"; done
		echo
	else
		row "$title:" "$(targets "$title" | cut -d ' ' -f 1 | xargs)"
	fi
	detail=$1
done
