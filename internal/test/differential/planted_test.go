//go:build differential

package differential

import (
	"slices"
	"strings"
	"testing"

	"github.com/oncelog/oncelog/internal/test/plant"
	"github.com/oncelog/oncelog/internal/test/replay"
)

// plantedSequences is the number of sequences in which a seeded bug must be found.
const plantedSequences = 400

// TestPlanted checks that the comparison finds each seeded bug, and shrinks it to a short
// recording that a broker without the bug passes.
func TestPlanted(t *testing.T) {
	if *durationFlag == 0 {
		t.Skip("one sequence is asked for")
	}
	binary := buildWithBugs(t)
	for _, bug := range plant.Answers {
		t.Run(strings.ReplaceAll(string(bug), " ", "_"), func(t *testing.T) {
			r := startRun(t, binary, string(bug), t.TempDir())
			found := findPlanted(t, r)
			if found.Steps > 5 {
				t.Errorf("the recording has %d steps, and one move shows the bug", found.Steps)
			}
			t.Logf("found by sequence %d", r.Sequences())
		})
	}
}

// findPlanted plays sequences until one has a difference that is due to the seeded bug.
func findPlanted(t *testing.T, r *Run) Found {
	for seed := *seedFlag; r.Sequences() < plantedSequences; seed++ {
		known := len(r.Found)
		if err := r.Explore(interrupted, seed, func(n int) bool { return n == 1 }); err != nil {
			t.Fatal(err)
		}
		for _, f := range r.Found[known:] {
			if dueToBug(t, r, f) {
				return f
			}
		}
	}
	t.Fatalf("not found in %d sequences", r.Sequences())
	return Found{}
}

// dueToBug reports whether a recording fails with the seeded bug, and only with it. One that
// fails without it is an error, unless TestKafka has reported it.
func dueToBug(t *testing.T, r *Run, f Found) bool {
	if all := slices.Concat(differencesOf(t, f.File, startLocal(t, unchanged))...); len(all) > 0 {
		if !reported[f.Kind] {
			t.Errorf("a broker without the bug differs from Kafka too, in the sequence printed above: %s: %v", f.Text, all)
		}
		reported[f.Kind] = true
		return false
	}
	again := slices.Concat(differencesOf(t, f.File, r.Ours)...)
	p := replay.NewPlayer(r.Ours, replay.Options{})
	defer p.Close()
	if err := cleanUp(p); err != nil {
		t.Fatal(err)
	}
	if len(again) == 0 {
		t.Logf("%s does not occur again", f.Text)
	}
	return len(again) > 0
}
