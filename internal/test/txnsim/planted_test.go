//go:build plant

package txnsim

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/oncelog/oncelog/internal/test/plant"
	"github.com/oncelog/oncelog/internal/test/rig"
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
	bugs := slices.Concat(plant.Transactional, cleaning, plant.TwoPhase, plant.Reopening, []plant.Bug{plant.FailedJournalReplayed})
	runner.FindBugs(t, bugs, func(_ *testing.T, bug plant.Bug) rig.Search {
		seeds := rand.New(rand.NewPCG(3, 5))
		return rig.Search{Histories: plantedHistories, Harm: harms[bug], Seed: func() uint64 {
			seed := seeds.Uint64()
			if slices.Contains(plant.TwoPhase, bug) {
				seed -= seed % twoPhaseOneIn
			}
			for bug == plant.FailedJournalReplayed && !failsJournal(seed) {
				seed++
			}
			for slices.Contains(plant.Reopening, bug) && !failsSyncs(seed) {
				seed++
			}
			return seed
		}}
	})
}

func TestPlanted_Invariants(t *testing.T) {
	search := rig.Search{Histories: 1000, Seed: rand.New(rand.NewPCG(3, 5)).Uint64}
	runner.FindBrokenRule(t, plant.DataUnsafe, "is decided before its data", search)
	runner.FindBrokenRule(t, plant.DecisionUnsafe, "before its decision is ordered", search)
}
