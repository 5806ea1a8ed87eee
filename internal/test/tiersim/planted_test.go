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
	runner.FindBugs(t, slices.Concat(plant.Tiered, plant.Repairing), func(t *testing.T, _ plant.Bug) rig.Search {
		running = t
		return rig.Search{Histories: plantedHistories}
	})
}
