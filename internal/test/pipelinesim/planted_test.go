//go:build plant

package pipelinesim

import (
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
		return rig.Search{Histories: 5000, Harm: harms[bug]}
	})
}
