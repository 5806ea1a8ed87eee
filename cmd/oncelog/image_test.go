package main

import (
	"encoding/json"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// entryPoint returns the arguments that the image puts before those of the user.
func entryPoint(t *testing.T) (args []string) {
	found := regexp.MustCompile(`(?m)^ENTRYPOINT (.+)$`).FindStringSubmatch(readDeployed(t, "Dockerfile"))
	noError(t, json.Unmarshal([]byte(found[1]), &args))
	return args[1:]
}

func TestImage_RunsCommands(t *testing.T) {
	for line, want := range map[string]string{
		"version":              "oncelog v",
		"--version":            "oncelog v",
		"help verify":          "oncelog verify",
		"topic list --help":    "oncelog topic list",
		"verfy /data":          "did you mean 'oncelog verify'",
		"--help":               "oncelog serve",
		"serve --help":         "oncelog serve",
		"--memory version":     "want 'oncelog serve",
		"serve --partitions x": "--partitions",
	} {
		var out strings.Builder
		run(slices.Concat(entryPoint(t), strings.Fields(line)), &out, &out)
		if !strings.Contains(out.String(), want) {
			t.Errorf("%s: the output lacks %q: %s", line, want, &out)
		}
	}
}

func TestImage_KeepsArgumentsOfServe(t *testing.T) {
	entry := strings.Join(entryPoint(t), " ")
	for line, want := range map[string]string{
		entry:                           entry,
		entry + " --topic version":      entry + " --topic version",
		entry + " --default-data topic": entry + " --default-data topic",
		entry + " --default-data":       entry + " --default-data",
		entry + " serve --memory":       entry + " --memory",
		"serve version":                 "serve version",
	} {
		if got := strings.Join(withImageCommand(strings.Fields(line)), " "); got != want {
			t.Errorf("%s becomes %s", line, got)
		}
	}
}
