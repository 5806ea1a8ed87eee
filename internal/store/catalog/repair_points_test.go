package catalog

import (
	"path/filepath"
	"testing"

	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/vfs"
)

// TestOpen_RecoveryPointsUnreadable: the journal does not have what was checkpointed. Without
// recovery points, where it ends must not be taken for the end of a log.
func TestOpen_RecoveryPointsUnreadable(t *testing.T) {
	mem := newMem(t)
	c := mustOpen(t, on(mem))
	mustCreate(t, c, "a", TopicConfig{})
	mustAppend(t, c, at("a", 0), "one", "two")
	if err := c.Checkpoint(t.Context()); err != nil {
		t.Fatal(err)
	}
	if j := c.journal(); j != nil {
		j.CloseHalf()
		if err := c.space.free(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	for name, lose := range map[string]func(killed *vfs.Mem) error{
		"flipped": func(killed *vfs.Mem) error { flipIn(t, killed, checkpoint.RecoveryPointFile, 0); return nil },
		"missing": func(killed *vfs.Mem) error {
			return killed.Remove(filepath.Join(dataDir, checkpoint.RecoveryPointFile))
		},
	} {
		killed := mem.KillClone()
		if err := lose(killed); err != nil {
			t.Fatal(err)
		}
		if got := values(t, mustOpen(t, on(killed)), at("a", 0)); len(got) != 2 {
			t.Errorf("%s: records %q are left of two", name, got)
		}
	}
}
