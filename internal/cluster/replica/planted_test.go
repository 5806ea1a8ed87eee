//go:build plant

package replica

import (
	"strings"
	"testing"

	"github.com/oncelog/oncelog/internal/test/plant"
)

// TestPlanted checks that the histories find each seeded bug. Some need a situation that is made for them.
func TestPlanted(t *testing.T) {
	defer plant.Set(plant.None)
	made := map[plant.Bug]func(*cluster){
		plant.GapApplied: applyGap, plant.ThinnedCopied: compactedTombstone, plant.ChangeReplayed: replayChanges, plant.PointAhead: checkpointUncommitted,
	}
	for _, bug := range []plant.Bug{plant.TailKept, plant.CommitAssumed, plant.ChangeReplayed, plant.AppliedAhead, plant.StartLocal,
		plant.PointAhead, plant.GapApplied, plant.ThinnedCopied} {
		t.Run(strings.ReplaceAll(string(bug), " ", "_"), func(t *testing.T) {
			plant.Set(bug)
			for seed := range uint64(100) {
				do := func() { runHistory(seed) }
				if made[bug] != nil {
					do = func() { made[bug](newCluster(2)) }
				}
				if err := attempt(do); err != nil {
					t.Logf("found in history %d: %.200s", seed, err)
					plant.Set(plant.None)
					if err := attempt(do); err != nil {
						t.Fatalf("it fails without the bug too: %v", err)
					}
					return
				}
			}
			t.Fatal("not found")
		})
	}
}
