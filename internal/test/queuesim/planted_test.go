//go:build plant

package queuesim

import (
	"testing"

	"github.com/oncelog/oncelog/internal/test/plant"
	"github.com/oncelog/oncelog/internal/test/rig"
)

// plantedHistories is the number of histories within which a seeded bug must be found.
const plantedHistories = 20_000

// harms has what must be reported of each bug.
var harms = map[plant.Bug]string{
	plant.ExpiredCommits:   "commits its output although a lock has expired",
	plant.AckEarly:         "is delivered again",
	plant.PinExpires:       "held by two workers",
	plant.PinForgotten:     "held by two workers",
	plant.AbortAccepts:     "is skipped",
	plant.PinTrimmed:       "",
	plant.OwnerIgnored:     "without its lock",
	plant.QueueNotRewound:  "is skipped",
	plant.StagedAsAccepted: "is skipped by Kafka",
}

// TestPlanted checks that the model finds each seeded bug, and that the same history passes without it.
func TestPlanted(t *testing.T) {
	runner.FindBugs(t, plant.Queues, func(_ *testing.T, bug plant.Bug) rig.Search {
		return rig.Search{Histories: plantedHistories, Harm: harms[bug]}
	})
}
