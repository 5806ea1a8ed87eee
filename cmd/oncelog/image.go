package main

import (
	"slices"
	"strings"
)

// withImageCommand lets the container image run any command. Its entry point is serve with flags that begin with
// --default-, and the runtime appends the user's arguments. If the first of those is no flag, it names a command,
// which gets none of the defaults unless it is serve itself. --version counts as a command. Any other command line is
// returned as it is.
//
// An entry point without serve would break the containers that pass only flags, as the Kubernetes manifest does.
func withImageCommand(args []string) []string {
	if len(args) == 0 || args[0] != "serve" {
		return args
	}
	first := 1 // of the user's arguments
	for first < len(args) && strings.HasPrefix(args[first], "--default-") {
		if !strings.Contains(args[first], "=") { // The value follows.
			first++
		}
		first++
	}
	hasDefaults := first > 1
	if !hasDefaults || first >= len(args) {
		return args
	}
	if strings.HasPrefix(args[first], "-") && args[first] != "--version" {
		return args
	}
	if args[first] == "serve" {
		return slices.Concat(args[:first], args[first+1:])
	}
	return args[first:]
}
