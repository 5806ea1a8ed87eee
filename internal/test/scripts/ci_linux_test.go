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

func TestCI_StagesRunEverythingOnce(t *testing.T) {
	c := newClone(t)
	c.write("bin/make", listingMake)
	for _, program := range []string{"bin/chromium", "bin/promtool", "scripts/install-databases.sh"} {
		c.write(program, "#!/bin/sh\n")
	}
	c.want(0, "mkdir -p internal/test/{kill,lint,liveness,new,sim,stress,txnsim}")
	const want = "kill lint lint-deploy liveness new sim staticcheck stress test test-sql txnsim"
	const names = " | sed 's,.*/,,' | sort | xargs"
	c.want(0, ".ci/run"+names, want)
	c.want(0, "for stage in "+strings.Join(matrix(t, "ci", "stage"), " ")+"; do .ci/run $stage; done"+names, want)
	c.want(2, ".ci/run fast")
	for _, target := range []string{"lint", "lint-deploy", "test", "test-ci", "test-sql"} {
		c.want(1, "BROKEN="+target+" .ci/run")
	}
}
