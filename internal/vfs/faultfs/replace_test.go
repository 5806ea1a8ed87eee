package faultfs_test

import (
	"errors"
	"io/fs"
	"syscall"
	"testing"

	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// TestReplace_FailureLeavesOnlyTheOldFile fails each step before the new content gets its name.
func TestReplace_FailureLeavesOnlyTheOldFile(t *testing.T) {
	for _, kind := range []faultfs.Kind{faultfs.Write, faultfs.Sync, faultfs.Rename} {
		mem := vfs.NewMem()
		if err := vfs.Replace(mem, "f", []byte("old")); err != nil {
			t.Fatal(err)
		}
		full := faultfs.New(mem, faultfs.FailFrom(0, syscall.ENOSPC, kind))
		if err := vfs.Replace(full, "f", []byte("new")); !errors.Is(err, syscall.ENOSPC) {
			t.Errorf("%v: got %v, want the error of the disk", kind, err)
		}
		if _, err := mem.Stat("f.tmp"); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("%v: the temporary file is left: %v", kind, err)
		}
		if got, err := vfs.ReadFile(mem, "f", 10); string(got) != "old" {
			t.Errorf("%v: the file has %q, %v", kind, got, err)
		}
	}
}
