//go:build plant

package liveness

import (
	"flag"
	"os"
	"os/exec"
	"regexp"
	"testing"

	"github.com/oncelog/oncelog/internal/test/plant"
)

var seededBug = flag.String("liveness.bug", "", "make TestPlanted run the histories with this seeded bug")

// TestPlanted checks that the histories find each seeded bug. Each gets a process, which a broken rule ends.
func TestPlanted(t *testing.T) {
	if *seededBug != "" {
		plant.Set(plant.Bug(*seededBug))
		TestHistories(t)
		return
	}
	brokenRule := regexp.MustCompile(`--- FAIL: (seed \d+: .*)`)
	for _, bug := range plant.Waits {
		t.Run(string(bug), func(t *testing.T) {
			child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestPlanted$", "-liveness.histories=50000", "-liveness.bug="+string(bug))
			out, err := child.CombinedOutput()
			found := brokenRule.FindSubmatch(out)
			if found == nil {
				t.Fatalf("no history has found the bug (%v):\n%s", err, out)
			}
			t.Logf("found with %s", found[1])
		})
	}
}
