package scripts

import (
	"fmt"
	"os/exec"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"testing"
)

// The real go command asks a module proxy in a directory. It prefers a release on the PATH to a download, so a script
// can stand for the newest one.
func TestNewestGo_UsesTheNewestPatchOrWarns(t *testing.T) {
	const script, versions = "scripts/newest-go.sh", "bin/proxy/golang.org/toolchain/@v/"
	c := newClone(t)
	c.write(script, source(t, script))
	c.write("go.mod", "module example.com/empty\n")

	printed, err := exec.Command("go", "env", "GOVERSION").Output()
	must(t, err)
	installed := strings.TrimSpace(string(printed))
	series := regexp.MustCompile(`go\d+\.\d+`).FindString(installed)
	newest := series + ".100"
	minor, err := strconv.Atoi(strings.TrimPrefix(series, "go1."))
	must(t, err)
	next, afterNext := fmt.Sprintf("go1.%d", minor+1), fmt.Sprintf("go1.%d", minor+2)
	list := ""
	publish := func(releases ...string) {
		for _, release := range releases {
			version := fmt.Sprintf("v0.0.1-%s.linux-%s", release, runtime.GOARCH)
			list += version + "\n"
			c.write(versions+version+".info", fmt.Sprintf(`{"Version":%q}`, version))
		}
		c.write(versions+"list", list)
	}
	publish(series+".99", newest, next+".0", afterNext+"rc1")

	const build = "GO=go HOME=$PWD/bin GOFLAGS=-modcacherw GOSUMDB=off GOPROXY=%s GOTOOLCHAIN=%s " + script + " go version"
	const proxy = "file://$PWD/bin/proxy"
	wantWarning := func(proxy, toolchain, reason string) {
		t.Helper()
		name := regexp.QuoteMeta(installed)
		c.want(0, fmt.Sprintf(build, proxy, toolchain), "go version "+name+" .*", "Warning: built with "+name+", .* because "+reason)
	}
	wantWarning("off", "auto", "the releases of Go could not be listed.")
	wantWarning(proxy, "auto", newest+" could not be downloaded.")

	c.write("bin/"+newest, "#!/bin/sh\necho the newest runs $*\n")
	wantWarning(proxy, "local", "GOTOOLCHAIN is local.")
	c.want(0, fmt.Sprintf(build, proxy, "auto"), "the newest runs version", "Built with "+newest+", the newest .*")

	// The second newer series ends the support, which its release candidate did not.
	publish(afterNext + ".0")
	unsupported := "Warning: built with " + newest + ", but .* gets no more security fixes, because " + afterNext + ".0 .*"
	out := c.want(0, fmt.Sprintf(build, proxy, "auto"), "the newest runs version", unsupported)
	if strings.Contains(out, "the newest patch release") {
		t.Errorf("the script recommends a release without support:\n%s", out)
	}

	if out := c.want(1, "GO=go HOME=$PWD/bin GOTOOLCHAIN=local "+script+" false"); out != "" {
		t.Errorf("after a failed command, the script prints %q", out)
	}
}
