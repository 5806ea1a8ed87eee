package ui

import (
	"fmt"
	"runtime"
	"runtime/debug"

	"github.com/oncelog/oncelog/internal/basics/version"
)

// Version returns the version, the commit if it is known, and the platform of the build.
func Version() string {
	commit := ""
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, s := range info.Settings {
			if s.Key == "vcs.revision" {
				commit = " " + s.Value
			}
		}
	}
	return fmt.Sprintf("%s%s %s %s/%s", version.String(), commit, runtime.Version(), runtime.GOOS, runtime.GOARCH)
}
