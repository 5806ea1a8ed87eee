//go:build plant

package schedulesim

import (
	"testing"

	"github.com/oncelog/oncelog/internal/test/plant"
	"github.com/oncelog/oncelog/internal/test/rig"
)

// TestPlanted checks that the ledger finds each seeded bug, and that the same history passes without it.
func TestPlanted(t *testing.T) {
	running = t
	harms := map[plant.Bug]string{
		plant.TimersFireByClock:     "fired although cancelled in time",
		plant.TimersDeleteLater:     "delivered twice",
		plant.TimersTrustOffsets:    "delivered twice",
		plant.TimersIgnoreClockBack: "early",
		plant.TimersForgetSerials:   "lost",
		plant.TimersMakeNoRoom:      "a needless dead letter",
		plant.TimersTrustWriters:    "out of order",
		plant.TimersReadUncommitted: "lost",
	}
	runner.FindBugs(t, plant.Timers, func(_ *testing.T, bug plant.Bug) rig.Search {
		return rig.Search{Histories: 3000, Harm: harms[bug]}
	})
}
