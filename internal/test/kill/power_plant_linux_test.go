//go:build plant

package kill

import (
	"errors"
	"strings"
	"testing"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/test/chance"
	"github.com/oncelog/oncelog/internal/test/loopdisk"
	"github.com/oncelog/oncelog/internal/test/plant"
)

// TestPowerLoss_SeededBug checks that power losses reveal a portion that is not synced. No kill can.
func TestPowerLoss_SeededBug(t *testing.T) {
	plant.Require()
	ctx := needPower(t)
	for _, kind := range loopdisk.FileSystems {
		t.Run(kind, func(t *testing.T) {
			losses, seeds := 0, chance.Source(t)
			for range plantedLives {
				l, err := cutAppends(ctx, t.TempDir(), kind, seeds.Uint64N(1<<32), string(plant.PortionUnsynced))
				if err != nil && !errors.Is(err, oncelog.ErrCorrupt) {
					t.Fatalf("want a damaged log, got %v", err)
				}
				if losses += l.counts.kills; err != nil {
					line, _, _ := strings.Cut(err.Error(), "\n")
					t.Logf("found by power loss %d: %s", losses, line)
					return
				}
			}
			t.Errorf("not found in %d power losses", losses)
		})
	}
}
