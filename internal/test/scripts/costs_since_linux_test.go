package scripts

import (
	"fmt"
	"testing"
)

// In place of the suite, a script prints the explanations that it gets, and fails if there are none.
func TestCostsSince_Explanations(t *testing.T) {
	const script, explained = "scripts/costs-since.sh", "internal/test/costs/explained.txt"
	c := newClone(t)
	c.write(script, source(t, script))
	c.write("bin/go", "#!/bin/sh\ngrep . explained.txt\n")
	c.write(explained, "# A comment.\n")
	var commits []string
	for range 3 {
		c.want(0, "git add . && git commit --allow-empty -qm next")
		commits = append(commits, c.head())
	}
	c.write(explained, fmt.Sprintf("# A comment.\n%s | Open | calls | A reason.\n", commits[1]))
	for _, commit := range commits[:2] {
		c.want(0, "GO=go "+script+" "+commit, ".* calls . A reason.")
	}
	c.want(1, "GO=go "+script+" "+commits[2], "The counts of .*")
}
