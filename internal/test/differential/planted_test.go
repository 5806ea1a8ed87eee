//go:build differential

package differential

import (
	"slices"
	"strings"
	"testing"

	"github.com/oncelog/oncelog/internal/plant"
)

// plantedSequences is the number of sequences in which a seeded bug must be found.
const plantedSequences = 400

// TestPlanted checks that the comparison finds each seeded bug, and shrinks it to a short
// recording that a broker without the bug passes.
func TestPlanted(t *testing.T) {
	if *durationFlag == 0 {
		t.Skip("one sequence is asked for")
	}
	binary := build(t, "invariants plant")
	for _, bug := range plant.Answers {
		t.Run(strings.ReplaceAll(string(bug), " ", "_"), func(t *testing.T) {
			r := startRun(t, binary, string(bug), t.TempDir())
			err := r.Explore(interrupted, *seedFlag, func(n int) bool { return len(r.Found) > 0 || n == plantedSequences })
			if err != nil || len(r.Found) == 0 {
				t.Fatalf("not found in %d sequences: %v", r.Sequences(), err)
			}
			found := r.Found[0]
			if all := slices.Concat(differencesOf(t, found.File, startLocal(t, unchanged))...); len(all) > 0 {
				t.Errorf("%s is not due to the bug: a broker without it differs too: %v", found.Text, all)
			}
			if found.Steps > 5 {
				t.Errorf("the recording has %d steps, and one move shows the bug", found.Steps)
			}
			t.Logf("found by sequence %d", r.Sequences())
		})
	}
}
