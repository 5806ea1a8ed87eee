//go:build plant

package producersim

import (
	"math/rand/v2"
	"testing"

	"github.com/oncelog/oncelog/internal/test/plant"
	"github.com/oncelog/oncelog/internal/test/rig"
)

// TestPlanted checks that the model finds each seeded bug, and that the same history passes without it.
func TestPlanted(t *testing.T) {
	runner.FindBugs(t, plant.ProducerAnswers, func(*testing.T, plant.Bug) rig.Search {
		return rig.Search{Histories: 20_000, Seed: rand.New(rand.NewPCG(3, 5)).Uint64}
	})
}

// TestPlanted_SendOnce does the same for the histories of SendOnce.
func TestPlanted_SendOnce(t *testing.T) {
	runner.FindBugs(t, plant.RepeatedIDs, func(*testing.T, plant.Bug) rig.Search {
		seed := uint64(0)
		return rig.Search{Histories: 5000, Seed: func() uint64 {
			seed += onceShare
			return seed
		}}
	})
}

// TestPlanted_Transactions does the same for the histories of transactions.
func TestPlanted_Transactions(t *testing.T) {
	runner.FindBugs(t, plant.StaleLookups, func(*testing.T, plant.Bug) rig.Search {
		seed := uint64(txnRemainder)
		return rig.Search{Histories: 2000, Seed: func() uint64 {
			seed += onceShare
			return seed
		}}
	})
}

func TestPlanted_Invariants(t *testing.T) {
	seed := uint64(txnRemainder)
	runner.FindBrokenRule(t, plant.AnyTransactionEnded, "but needs another one", rig.Search{Histories: 2000, Seed: func() uint64 {
		seed += onceShare
		return seed
	}})
}
