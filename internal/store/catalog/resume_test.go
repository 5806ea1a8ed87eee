package catalog

import (
	"path/filepath"
	"syscall"
	"testing"

	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
	"github.com/oncelog/oncelog/log"
)

// TestOpen_NoSpaceForMappedFile opens a store after a crash on a device that has no space to
// map or change the mapped file. It opens without one, and creates it again later.
func TestOpen_NoSpaceForMappedFile(t *testing.T) {
	if *direct {
		t.Skip("there is no write buffer")
	}
	for _, cause := range []error{syscall.ENOSPC, vfs.ErrFault} {
		mem := newMem(t)
		c := mustOpen(t, on(mem))
		mustCreate(t, c, "a", TopicConfig{Durability: log.DurabilityOS})
		mustAppend(t, c, at("a", 0), "one")
		killed := mem.KillClone()
		mustClose(t, c)

		path := filepath.Join(dataDir, wal.BufferFile)
		fsys := faultfs.New(killed, faultfs.Plan{Hook: func(op faultfs.Op) error {
			if op.Kind == faultfs.Map && op.Name == path {
				return cause
			}
			return nil
		}})
		c = mustOpen(t, on(fsys))
		if _, err := killed.Stat(path); err == nil {
			t.Errorf("%v: the old write buffer is still there", cause)
		}
		fsys.SetPlan(faultfs.Plan{})
		mustAppend(t, c, at("a", 0), "two")
		if _, err := killed.Stat(path); err != nil {
			t.Errorf("%v: there is no new write buffer: %v", cause, err)
		}
		l, err := c.Partition(at("a", 0))
		if err != nil {
			t.Fatal(err)
		}
		if end := l.Frontiers().LogEnd; end != 2 {
			t.Errorf("%v: the log ends at %d", cause, end)
		}
		mustClose(t, c)
	}
}
