//go:build plant

package tiersim

import (
	"strings"
	"testing"

	"github.com/oncelog/oncelog/internal/test/plant"
)

// plantedHistories is the number of histories within which a seeded bug must be found.
const plantedHistories = 200

// TestPlanted checks that the model finds each seeded bug, and that the same history passes
// without it.
func TestPlanted(t *testing.T) {
	defer plant.Set(plant.None)
	for _, bug := range plant.Tiered {
		t.Run(strings.ReplaceAll(string(bug), " ", "_"), func(t *testing.T) {
			running = t
			plant.Set(bug)
			seed := uint64(0)
			counts, v := runner.RunAll(func() (uint64, bool) { seed++; return seed, seed <= plantedHistories }, "")
			if v == nil {
				t.Fatalf("not found in %d histories", counts.Histories)
			}
			plant.Set(plant.None)
			if v := runner.Replay(v.Seed); v != nil {
				t.Fatalf("seed %d fails without any bug: %s", v.Seed, v.What)
			}
			t.Logf("found in history %d: %.200q", v.Seed, v.What)
		})
	}
}
