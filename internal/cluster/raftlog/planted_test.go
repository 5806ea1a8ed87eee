//go:build plant

package raftlog

import (
	"testing"

	"github.com/oncelog/oncelog/internal/test/plant"
)

// TestPlanted checks that the tests of overlapping writes find each seeded bug.
func TestPlanted(t *testing.T) {
	defer plant.Set(plant.None)
	for _, c := range []struct {
		bug   plant.Bug
		check func(*testing.T) error
	}{
		{plant.RaftLogUnsynced, checkOverlappingWrites},
		{plant.HoleTakenForDamage, checkOverlappingWrites},
		{plant.StaleWriteJoined, checkOverlappingWrites},
		{plant.OnlyLastRewritten, checkOverlappingWrites},
		{plant.HoleTakenForDamage, checkProofs},
		{plant.RotTakenForTear, checkProofs},
	} {
		plant.Set(c.bug)
		if err := c.check(t); err == nil {
			t.Errorf("%s: not found", c.bug)
		} else {
			t.Logf("%s: %v", c.bug, err)
		}
	}
}
