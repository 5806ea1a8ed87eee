//go:build plant

package membership

import (
	"errors"
	"strings"
	"testing"

	"github.com/oncelog/oncelog/internal/test/plant"
)

// plantedHistories is how many histories a seeded bug may stay unnoticed.
const plantedHistories = 5000

// TestPlanted shows that the simulation finds each seeded bug, in a history that is fine without
// it.
func TestPlanted(t *testing.T) {
	defer plant.Set(plant.None)
	for _, bug := range plant.Grouped {
		t.Run(strings.ReplaceAll(string(bug), " ", "_"), func(t *testing.T) {
			plant.Set(bug)
			for seed := uint64(1); seed <= plantedHistories; seed++ {
				v, found := errors.AsType[*violation](run(seed, false))
				if !found {
					continue
				}
				plant.Set(plant.None)
				if err := run(seed, false); err != nil {
					t.Fatalf("without the bug too: %v", err)
				}
				what, _, _ := strings.Cut(v.what, "\n")
				t.Logf("found in history %d: %s", seed, what)
				return
			}
			t.Fatalf("not found in %d histories", plantedHistories)
		})
	}
}
