//go:build plant

package buffer

import (
	"testing"

	"github.com/oncelog/oncelog/internal/test/plant"
	"github.com/oncelog/oncelog/internal/vfs"
)

// TestPlanted_StaleSlot checks that random histories with power losses, as in
// TestReadSlots_AfterPowerLoss, find slots that show data of an earlier use.
func TestPlanted_StaleSlot(t *testing.T) {
	plant.Set(plant.StaleSlot)
	defer plant.Set(plant.None)
	for seed := range uint64(200) {
		h := newHistory(t, seed, 3)
		h.lose = true
		for range 400 {
			h.step()
			crashed := h.fsys.CrashClone(vfs.CrashOptions{Rand: h.r, KeepUnsynced: 0.2 + 0.6*h.r.Float64(), Tear: h.r.IntN(2) == 0})
			got, err := ReadSlots(crashed, ".", [16]byte{2})
			must(t, err)
			for _, s := range got {
				if err := h.checkLost(s); err != nil {
					t.Logf("seed %d: %v", seed, err)
					return
				}
			}
		}
	}
	t.Error("not found")
}

// TestPlanted_PieceOverGap checks that random histories with kills, as in TestReadSlots_AfterKill, find a write-back
// that joins chunks with other bytes between them.
func TestPlanted_PieceOverGap(t *testing.T) {
	plant.Set(plant.PieceOverGap)
	defer plant.Set(plant.None)
	for seed := range uint64(10) {
		h := newHistory(t, seed, 3)
		for range 400 {
			h.step()
			if err := h.checkKilled(); err != nil {
				t.Logf("seed %d: %v", seed, err)
				return
			}
		}
	}
	t.Error("not found")
}
