package catalog

import (
	"errors"
	"path/filepath"
	"strings"
	"testing"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/internal/partition/wal/journal"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs"
)

// TestRepair_RescueFile changes single bytes of the rescue file, which has records that two
// refused partitions lack. Each change is reported and costs at most the records in one block
// of the file: one batch, unless the byte is in the positions of batches.
func TestRepair_RescueFile(t *testing.T) {
	sample.Slow(t)
	if *direct {
		t.Skip("there is no journal")
	}
	mem := usedDirectory(t, true)
	for _, partition := range []string{"a-0", "a-1"} {
		flipIn(t, mem, segmentOf(t, mem, partition, 0), batch.HeaderSize+9)
	}
	mustClose(t, mustOpen(t, on(mem)))
	file, err := vfs.ReadFile(mem, filepath.Join(dataDir, wal.RescueFile), 1<<30)
	if err != nil {
		t.Fatal(err)
	}
	const late, inBlock, step = 10, 28, 397 // records of a partition that only the file has, and the most in one block
	changed, exact := 0, 0
	for pos := 0; pos < len(file); pos += step {
		damaged := mem.KillClone()
		flipIn(t, damaged, wal.RescueFile, pos)
		_, err := journal.ReadRescue(damaged, dataDir)
		hit := errors.Is(err, wal.ErrDamaged)
		r := mustRepair(t, damaged, true)
		if !r.Sound || hit != (len(r.Files) == 1 && strings.HasSuffix(r.Files[0].Path, wal.RescueFile)) {
			t.Fatalf("byte %d, damaged %v: %+v", pos, hit, r)
		}
		c := mustOpen(t, on(damaged))
		a, b := len(values(t, c, at("a", 0)))+len(values(t, c, at("a", 1))), len(values(t, c, at("b", 0)))
		mustClose(t, c)
		if b != 120 || a < 118-min(late, inBlock) || !hit && a != 118 {
			t.Errorf("byte %d, damaged %v: %d and %d records", pos, hit, a, b)
		}
		if hit {
			changed++
			if a >= 116 {
				exact++
			}
		}
	}
	if changed == 0 || exact < changed/2 {
		t.Errorf("of %d wrong bytes %d cost no more than what they hit", changed, exact)
	}
}
