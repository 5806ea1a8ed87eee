package vfs

import (
	"errors"
	"fmt"
	"syscall"
	"testing"
)

// fullDirectories cannot sync a directory for lack of space.
type fullDirectories struct{ FS }

func (fullDirectories) SyncDir(string) error { return syscall.ENOSPC }

func TestIsShortage(t *testing.T) {
	fsys := Guard(fullDirectories{NewMem()})
	f := create(t, fsys, "f")
	writeAt(t, f, "lost", 0)
	failWriteBack(f, syscall.ENOSPC)
	failed, refused := f.Sync(), f.Sync()
	for name, c := range map[string]struct {
		err        error
		isShortage bool
	}{
		"a write":                      {syscall.ENOSPC, true},
		"a quota":                      {syscall.EDQUOT, true},
		"ErrNoSpace":                   {fmt.Errorf("append: %w", ErrNoSpace), true},
		"no descriptor":                {syscall.EMFILE, true},
		"an I/O error":                 {syscall.EIO, false},
		"a sync":                       {failed, false},
		"the sync after it":            {refused, false},
		"a sync and a write":           {errors.Join(syscall.ENOSPC, failed), false},
		"the sync of a directory":      {fsys.SyncDir("."), false},
		"the sync of a discarded file": {SyncCause(failed), true},
		"a replacement":                {Replace(fsys, "g", nil), true},
	} {
		if got := IsShortage(c.err); got != c.isShortage || c.err == nil {
			t.Errorf("%s: IsShortage(%v) is %v", name, c.err, got)
		}
		if got := errors.Is(NoSpace(c.err), ErrNoSpace); got != IsFull(c.err) {
			t.Errorf("%s: NoSpace returns %v", name, NoSpace(c.err))
		}
	}
}
