package segment

import (
	"errors"
	"io/fs"
	"syscall"
	"testing"

	"github.com/oncelog/oncelog/internal/vfs"
)

// fullAtStartFS has files for which vfs.StartSync finds the disk full.
type fullAtStartFS struct{ vfs.FS }

type fullAtStartFile struct{ vfs.File }

func (f fullAtStartFS) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	file, err := f.FS.OpenFile(name, flag, perm)
	return fullAtStartFile{file}, err
}

func (fullAtStartFile) StartSync(_, _ int64) error { return syscall.ENOSPC }

// TestCleaned_FullDiskAtStartSync checks that the error is a shortage, because the copy is discarded.
func TestCleaned_FullDiskAtStartSync(t *testing.T) {
	b := newBed(t)
	b.env.FS = vfs.Guard(fullAtStartFS{b.mem})
	c, err := CreateCleaned(b.env, 0, 4096)
	b.ok(err)
	defer c.Abandon()
	if err := c.Append(record(0, 1, 1, PieceBytesMax)); !errors.Is(err, ErrNoSpace) || !vfs.IsShortage(err) {
		t.Errorf("Append returns %v", err)
	}
}
