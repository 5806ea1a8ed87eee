package scripts

import (
	"regexp"
	"strings"
	"testing"
)

// matrix returns the values for which a workflow runs a job.
func matrix(t *testing.T, workflow, key string) []string {
	found := regexp.MustCompile(key + `: \[(.*)\]`).FindStringSubmatch(source(t, ".github/workflows/"+workflow+".yaml"))
	if found == nil {
		t.Fatalf("the workflow %s has no list %s", workflow, key)
	}
	return strings.Split(found[1], ", ")
}

// listingMake stands in for make. It prints its targets, and for test-ci the packages. It fails for the target BROKEN.
const listingMake = `#!/usr/bin/env bash
[[ " $* " != *" $BROKEN "* ]] || exit 1
[[ $1 == test-ci ]] || exec printf '%s\n' "$@"
packages=${2#PKG=}
for package in ${packages:-./internal/test/*}; do
	[[ " $WITHOUT " == *" $package "* ]] || echo "$package"
done
`

// skipInstalling replaces the programs that .ci/run would install.
func (c *clone) skipInstalling() {
	for _, program := range []string{"bin/chromium", "bin/promtool", "scripts/install-databases.sh"} {
		c.write(program, "#!/bin/sh\n")
	}
}

func TestCI_StagesRunEverythingOnce(t *testing.T) {
	c := newClone(t)
	c.write("bin/make", listingMake)
	c.skipInstalling()
	c.want(0, "mkdir -p internal/test/{kill,lint,liveness,new,sim,stress,txnsim}")
	const want = "kill lint lint-deploy liveness new sim staticcheck stress test test-sql txnsim"
	const names = " | sed 's,.*/,,' | sort | xargs"
	c.want(0, ".ci/run"+names, want)
	c.want(0, "for stage in "+strings.Join(matrix(t, "ci", "stage"), " ")+"; do .ci/run $stage; done"+names, want)
	c.want(2, ".ci/run fast")
	for _, target := range []string{"lint", "lint-deploy", "test", "test-ci", "test-sql"} {
		c.want(1, "BROKEN="+target+" .ci/run")
	}
	c.want(1, "BROKEN=test .ci/run quick")
}

// scriptedGo stands in for the go command in a module with one package. That has a broken script, which runs unless a flag
// selects or skips tests.
const scriptedGo = `#!/usr/bin/env bash
case "$* " in
"list -m ") echo module ;;
list*) echo module/command ;;
test*" -short "* | test*" -run "* | test*" -skip "*) ;;
test*" ./command "*) echo "the script is broken" && exit 1 ;;
esac
`

// A test can be slow although its Go source does not say so, as with a script that begins with "[short] skip".
func TestCI_SlowStageRunsWholePackages(t *testing.T) {
	c := newClone(t)
	c.skipInstalling()
	c.write("bin/go", scriptedGo)
	c.write("scripts/test.sh", source(t, "scripts/test.sh"))
	c.write("command/main_test.go", "func TestSlow(t *testing.T) { sample.Slow(t) }\nfunc TestScripts(t *testing.T) {}\n")
	c.want(0, "GO=go make test")
	c.want(2, "GO=go .ci/run slow", "the script is broken")
}
