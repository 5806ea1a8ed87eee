//go:build plant

package queuesim

import (
	"strings"
	"testing"

	"github.com/oncelog/oncelog/internal/test/plant"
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
	defer plant.Set(plant.None)
	for _, bug := range plant.Queues {
		t.Run(strings.ReplaceAll(string(bug), " ", "_"), func(t *testing.T) {
			plant.Set(bug)
			seed := uint64(0)
			counts, v := runner.RunAll(func() (uint64, bool) {
				seed++
				return seed, seed <= plantedHistories
			}, harms[bug])
			if v == nil {
				t.Fatalf("not found in %d histories", counts.Histories)
			}
			plant.Set(plant.None)
			if v := runner.Replay(v.Seed); v != nil {
				t.Fatalf("seed %d fails without any bug: %s", v.Seed, v.What)
			}
			t.Logf("found with seed %d: %s", v.Seed, v.What)
		})
	}
}
