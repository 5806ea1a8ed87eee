//go:build plant

package sim

import (
	"testing"

	"github.com/oncelog/oncelog/internal/test/plant"
	"github.com/oncelog/oncelog/internal/test/rig"
)

// TestPlanted_Wrapped checks that the model finds the bugs that show only through a wrapper of the file system.
func TestPlanted_Wrapped(t *testing.T) {
	wrappings := map[plant.Bug]rig.Wrapping{plant.WrappedTrusted: rig.Embedded, plant.OpaqueTrusted: rig.Opaque}
	runner.FindBugs(t, []plant.Bug{plant.WrappedTrusted, plant.OpaqueTrusted}, func(_ *testing.T, bug plant.Bug) rig.Search {
		seed := uint64(0)
		next := func() uint64 {
			seed++
			for rig.WrappingOf(seed) != wrappings[bug] {
				seed++
			}
			return seed
		}
		return rig.Search{Histories: plantedHistories, Seed: next}
	})
}
