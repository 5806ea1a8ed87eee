#!/usr/bin/env bash
# Prints the relative links in the Markdown files of a directory that lead to no file in it: the page,
# a tab, and the target. "make lint" checks the anchors.
#
#   scripts/dead-links.sh DIR
set -euo pipefail

cd "${1:?name the directory}"
# shellcheck disable=SC2016 # the text is a program for awk
find . -name '*.md' -printf '%P\0' | xargs -0 awk '
	/^[ \t]*```/ { code = !code }
	!code {
		for (rest = $0; match(rest, /\]\([^) ]+\)/); rest = substr(rest, RSTART + RLENGTH)) {
			link = substr(rest, RSTART + 2, RLENGTH - 3)
			sub(/#.*/, "", link)
			if (link != "" && link !~ /:\/\//) print FILENAME "\t" link
		}
	}' | LC_ALL=C sort -u | while IFS=$'\t' read -r page link; do
	target=$(realpath -m --relative-to . "$(dirname "$page")/$link")
	if [[ $target == ../* || ! -e $target ]]; then
		printf '%s\t%s\n' "$page" "$link"
	fi
done
