//go:build plant

package kill

import (
	"os"
	"strings"
	"testing"

	"github.com/oncelog/oncelog/internal/test/chance"
	"github.com/oncelog/oncelog/internal/test/plant"
)

// plantedLives is the number of lives in which a seeded bug must be found.
const plantedLives = 40

// killable lists the seeded bugs that kills of a process can reveal. The others need a
// power loss, a truncation, a disk error, or a retry at the right moment; the crash model
// finds them.
var killable = []plant.Bug{
	plant.AcknowledgedEarly, plant.SnapshotAhead, plant.StartNotRecorded, plant.TicketIgnored, plant.HalfReused,
	plant.HeaderLazy, plant.PointAhead, plant.AcknowledgedBefore, plant.AboveJournal,
}

// TestPlanted checks that kills reveal these seeded bugs.
func TestPlanted(t *testing.T) {
	plant.Require()
	for _, bug := range killable {
		t.Run(strings.ReplaceAll(string(bug), " ", "_"), func(t *testing.T) {
			kills, seeds := 0, chance.Source(t)
			for range plantedLives {
				l, err := newLife(t.TempDir(), seeds.Uint64N(1<<32))
				if err != nil {
					t.Fatal(err)
				}
				l.bug = string(bug)
				err = l.live(t.Context(), killsOfALife)
				kills += l.counts.kills
				if err != nil {
					line, _, _ := strings.Cut(err.Error(), "\n")
					t.Logf("found by kill %d: seed %d: %.300s", kills, l.workload.seed, line)
					return
				}
				if err := os.RemoveAll(l.home); err != nil {
					t.Fatal(err)
				}
			}
			t.Errorf("not found in %d kills", kills)
		})
	}
}
