//go:build plant

package txnsim

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog/internal/test/plant"
)

// plantedHistories is the number of histories within which a seeded bug must be found.
const plantedHistories = 20_000

// harms has what must be reported of a bug that does lesser harm too.
var harms = map[plant.Bug]string{plant.SweepLate: "hangs", plant.CommitBlind: "is not committed"}

// cleaning has the bugs of the cleaner that concern transactions.
var cleaning = []plant.Bug{plant.AbortedSupersedes, plant.MarkerBeforeData, plant.LastBatchDropped}

// TestPlanted checks that the model finds each seeded bug, and that the same history passes
// without it.
func TestPlanted(t *testing.T) {
	defer plant.Set(plant.None)
	for _, bug := range slices.Concat(plant.Transactional, cleaning, plant.TwoPhase) {
		t.Run(strings.ReplaceAll(string(bug), " ", "_"), func(t *testing.T) {
			plant.Set(bug)
			begin, n, seeds := time.Now(), 0, rand.New(rand.NewPCG(3, 5))
			counts, v := runner.RunAll(func() (uint64, bool) {
				seed := seeds.Uint64()
				if n++; slices.Contains(plant.TwoPhase, bug) {
					seed -= seed % twoPhaseOneIn
				}
				return seed, n <= plantedHistories
			}, harms[bug])
			if v == nil {
				t.Fatalf("not found in %d histories, %s", counts.Histories, time.Since(begin).Round(time.Millisecond))
			}
			plant.Set(plant.None)
			if v := runner.Replay(v.Seed); v != nil {
				t.Fatalf("seed %d fails without any bug: %s", v.Seed, v.What)
			}
			what, _, _ := strings.Cut(v.What, "\n")
			t.Logf("found in history %d, after %s: seed %d: %s", counts.Histories, time.Since(begin).Round(time.Millisecond), v.Seed, what)
		})
	}
}
