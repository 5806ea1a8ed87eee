package offline

import (
	"errors"
	"fmt"
	"testing"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/clitest"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// TestVerify_DirectoryInUse checks that the work of a running store is not taken for damage.
func TestVerify_DirectoryInUse(t *testing.T) {
	sample.Slow(t)
	clitest.WhileInUse(t, func(t *testing.T, fsys vfs.FS) error {
		kinds, stderr, err := verifyOf(t.Context(), t, fsys, "data")
		for _, f := range kinds["finding"] {
			if f.Text("severity") != "note" {
				return fmt.Errorf("a finding: %v", f)
			}
		}
		if err != nil {
			return fmt.Errorf("%w: %s", err, stderr)
		}
		return nil
	})
}

// TestTopics_DirectoryInUse checks that a partition is listed while its segments come and go.
func TestTopics_DirectoryInUse(t *testing.T) {
	clitest.WhileInUse(t, func(t *testing.T, fsys vfs.FS) error {
		partitions, err := topicsOf(t, fsys, "data")
		if err == nil && len(partitions) != 1 {
			err = fmt.Errorf("the partitions are %v", partitions)
		}
		return err
	})
}

// TestBackup_DirectoryInUse checks that no partition counts as damaged, and that the copy is sound.
func TestBackup_DirectoryInUse(t *testing.T) {
	sample.Slow(t)
	copies := 0
	clitest.WhileInUse(t, func(t *testing.T, fsys vfs.FS) error {
		copies++
		b := &backup{fs: fsys, to: fmt.Sprint("copy-", copies)}
		b.watch.progress = &ui.Progress{}
		made, err := b.copySteady(t.Context(), "data")
		for _, p := range made {
			err = errors.Join(err, p.Refused)
		}
		if err == nil {
			_, _, err = verifyOf(t.Context(), t, fsys, b.to)
		}
		return err
	})
}

// TestVerify_DamageInUse checks that damage in a directory in use is still reported.
func TestVerify_DamageInUse(t *testing.T) {
	mem := clitest.KilledStore(t)
	s, err := oncelog.Open("data", oncelog.Options{FS: mem})
	if err == nil {
		err = s.Close(t.Context())
	}
	if err == nil {
		err = mem.Remove("data/" + checkpoint.CleanShutdownFile)
	}
	if err != nil {
		t.Fatal(err)
	}
	clitest.Flip(t, mem, "data/fsync-0/00000000000000000000.log", 30)
	if _, stderr, err := verifyOf(t.Context(), t, clitest.Locked{FS: faultfs.New(mem, faultfs.Plan{})}, "data"); ui.ExitCode(err) != ui.ExitDamaged {
		t.Errorf("verify returned %v, want damage: %s", err, stderr)
	}
}
