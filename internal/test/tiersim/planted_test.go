//go:build plant

package tiersim

import (
	"slices"
	"testing"

	"github.com/oncelog/oncelog/internal/test/plant"
	"github.com/oncelog/oncelog/internal/test/rig"
)

// plantedHistories is the number of histories within which a seeded bug must be found.
const plantedHistories = 200

// TestPlanted checks that the model finds each seeded bug, and that the same history passes
// without it.
func TestPlanted(t *testing.T) {
	bugs := slices.DeleteFunc(slices.Concat(plant.Tiered, plant.Repairing), func(b plant.Bug) bool { return b == plant.ShortLogUnnoticed })
	runner.FindBugs(t, bugs, func(t *testing.T, _ plant.Bug) rig.Search {
		running = t
		return rig.Search{Histories: plantedHistories}
	})
}

// Few stories show this bug, so random histories would take long to find it.
func TestPlanted_ShortLog(t *testing.T) {
	s := story{point: withoutToken, loss: setBack, cover: trim, trouble: none}
	plant.Set(plant.ShortLogUnnoticed)
	found := s.play(1)
	plant.Set(plant.None)
	if clean := s.play(1); found == nil || clean != nil {
		t.Errorf("with the bug: %v; without it: %v", found, clean)
	}
}
