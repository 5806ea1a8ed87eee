//go:build plant

package stress

import (
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog/internal/test/plant"
	"github.com/oncelog/oncelog/internal/vfs"
)

// TestPlanted checks that the watchdog finds a seeded bug that loses a wake-up.
func TestPlanted(t *testing.T) {
	plant.Set(plant.HandOverLost)
	defer plant.Set(plant.None)
	begun := time.Now()
	err := newRun(vfs.NewMem(), "data").until(8 * time.Minute) // It usually takes about a minute.
	if err == nil || !strings.Contains(err.Error(), "makes no progress") {
		t.Fatalf("not found: %v", err)
	}
	t.Logf("found after %v: %.100s", time.Since(begun).Round(time.Millisecond), err)
}
