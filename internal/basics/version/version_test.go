package version

import (
	"os"
	"regexp"
	"runtime/debug"
	"testing"
)

func TestSource_MatchesChangelog(t *testing.T) {
	changelog, err := os.ReadFile("../../../CHANGELOG.md")
	if err != nil {
		t.Fatal(err)
	}
	latest := regexp.MustCompile(`(?m)^## (\d+\.\d+\.\d+) `).FindSubmatchIndex(changelog)
	if latest == nil {
		t.Fatal("the changelog has no release")
	}
	want := "v" + string(changelog[latest[2]:latest[3]])
	if regexp.MustCompile(`(?m)^- `).Match(changelog[:latest[0]]) { // There are unreleased changes.
		want += "+dev"
	}
	if source != want {
		t.Errorf("the constant source in version.go is %q, but the changelog is at %q", source, want)
	}
}

func TestDescribe_EveryKindOfBuild(t *testing.T) {
	build := func(path, version, modified string) *debug.BuildInfo {
		info := &debug.BuildInfo{Main: debug.Module{Path: path, Version: version}}
		if modified != "" {
			info.Settings = []debug.BuildSetting{{Key: "vcs.revision", Value: "1a2b3c4d5e6f7a8b"}, {Key: "vcs.modified", Value: modified}}
		}
		return info
	}
	const pseudo = "v0.0.0-20261229020000-1a2b3c4d5e6f"
	for _, c := range []struct {
		name, release string
		info          *debug.BuildInfo
		want          string
	}{
		{"clone", "v0.4.0+dev", build(module, pseudo, "false"), "v0.4.0+dev.1a2b3c4d"},
		{"changed clone", "v0.4.0+dev", build(module, pseudo+"+dirty", "true"), "v0.4.0+dev.1a2b3c4d.dirty"},
		{"go run, source archive or -buildvcs=false", "v0.4.0+dev", build(module, "(devel)", ""), "v0.4.0+dev"},
		{"release without a tag", "v0.5.0", build(module, pseudo, "false"), "v0.5.0+1a2b3c4d"},
		{"tag", "v0.5.0", build(module, "v0.5.0", "false"), "v0.5.0"},
		{"embedded", "v0.4.0+dev", build("example.com/billing", "v7.0.0", "true"), "v0.4.0+dev"},
		{"no build information", "v0.4.0+dev", nil, "v0.4.0+dev"},
	} {
		if got := describe(c.release, c.info); got != c.want {
			t.Errorf("%s: got %s, want %s", c.name, got, c.want)
		}
	}
}
