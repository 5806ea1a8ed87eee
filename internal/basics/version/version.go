// Package version names the version of this source code, however it was built.
package version

import (
	"runtime/debug"
	"strings"
)

// source is the latest release, with "+dev" if the source has changed since. It is a constant because Go
// knows a version only if it builds from a tag. A test compares it with the changelog.
const source = "v0.13.0"

const module = "github.com/oncelog/oncelog"

// String returns a semantic version such as v0.4.0 or v0.4.0+dev. If the build has recorded its commit,
// the version ends with that, as in v0.4.0+dev.1a2b3c4d, and with ".dirty" for uncommitted changes.
func String() string {
	info, _ := debug.ReadBuildInfo()
	return describe(source, info)
}

func describe(release string, info *debug.BuildInfo) string {
	if info == nil || info.Main.Path != module { // The commit of a program that embeds the library is its own.
		return release
	}
	var commit, dirty string
	for _, s := range info.Settings {
		switch {
		case s.Key == "vcs.revision":
			commit = s.Value[:min(len(s.Value), 8)]
		case s.Key == "vcs.modified" && s.Value == "true":
			dirty = ".dirty"
		}
	}
	switch {
	case commit == "" || info.Main.Version == release:
		return release
	case strings.Contains(release, "+"):
		return release + "." + commit + dirty
	}
	return release + "+" + commit + dirty
}
