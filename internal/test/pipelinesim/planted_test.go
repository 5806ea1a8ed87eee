//go:build plant

package pipelinesim

import (
	"cmp"
	"testing"

	"github.com/oncelog/oncelog/internal/test/plant"
	"github.com/oncelog/oncelog/internal/test/rig"
)

// TestPlanted checks that the model finds each seeded bug, and that the same history passes without it.
func TestPlanted(t *testing.T) {
	running = t
	harms := map[plant.Bug]string{
		plant.PipelineEndsEarly:     "a call with StopAtEnd has finished",
		plant.WorkersUnfenced:       "is still ongoing",
		plant.FlushAfterFailure:     "the sums at the offsets",
		plant.TickPassesOngoing:     "comes after the tick",
		plant.MoreTopicsUnfollowed:  "was closed without",
		plant.TableForgetsAtCommit:  "the output of partition",
		plant.TableReadsUncommitted: "never committed",
		plant.TableDoesNotRetry:     "although it was never deleted",
	}
	runner.FindBugs(t, plant.Pipelines, func(_ *testing.T, bug plant.Bug) rig.Search {
		return rig.Search{Histories: 5000, Harm: harms[bug], Seed: seeds(false)}
	})
}

// TestPlanted_Ledger does the same for the bugs of transactions over tables.
func TestPlanted_Ledger(t *testing.T) {
	running = t
	harms := map[plant.Bug]string{
		plant.OutdatedErrorReturned: "an error from outdated values was returned",
		plant.ReplaySkipsRecord:     "has taken effect is false",
		plant.ReadBeforeFlush:       "never committed or is lost",
		plant.LookupBeforeFlush:     "never committed or is lost",
	}
	runner.FindBugs(t, plant.Ledgers, func(_ *testing.T, bug plant.Bug) rig.Search {
		return rig.Search{Histories: 1000, Harm: cmp.Or(harms[bug], "no serial order"), Seed: seeds(true)}
	})
}

// seeds returns the seeds of the ledger, or else those of the other workloads.
func seeds(ofLedger bool) func() uint64 {
	var seed uint64
	return func() uint64 {
		seed++
		for isLedger(seed) != ofLedger {
			seed++
		}
		return seed
	}
}
