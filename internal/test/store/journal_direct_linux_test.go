package store

import (
	"io/fs"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"unsafe"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/vfs"
)

// directFS counts the writes past the page cache, and refuses them as a kernel does.
type directFS struct {
	oncelog.FS
	block           int64
	writes, refused atomic.Int64
}

type directFile struct {
	vfs.File
	fs *directFS
}

func (d *directFS) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	f, err := d.FS.OpenFile(name, flag, perm)
	if err != nil || flag&syscall.O_DIRECT == 0 {
		return f, err
	}
	return directFile{f, d}, nil
}

func (f directFile) WriteAt(p []byte, pos int64) (int, error) {
	if (pos|int64(len(p))|int64(uintptr(unsafe.Pointer(&p[0]))))%f.fs.block != 0 {
		f.fs.refused.Add(1)
		return 0, &fs.PathError{Op: "write", Path: f.Name(), Err: syscall.EINVAL}
	}
	f.fs.writes.Add(1)
	return f.File.WriteAt(p, pos)
}

// Whichever way runs take, what was acknowledged survives a power loss.
func TestJournal_DirectWrites(t *testing.T) { synctest.Test(t, directWrites) }

func directWrites(t *testing.T) {
	for _, c := range []struct {
		name            string
		block           int64
		writes, refused int64
	}{{"ext4", 4 << 10, 4, 0}, {"xfs", 64 << 10, 0, 1}, {"btrfs", 4 << 10, 0, 0}} {
		mem := vfs.NewMem()
		mem.SetPlace(vfs.Place{Name: c.name})
		fsys := &directFS{FS: mem, block: c.block}
		s := newStore(t, 1, oncelog.Options{FS: fsys, JournalBytes: 8 << 20})
		want := []string{"makes the journal"}
		mustAppend(t, s, partition(0), want[0])
		synctest.Wait() // for its zeros, beside which no run is written directly
		fsys.writes.Store(0)
		for i, size := range []int{10, 5000, 256<<10 - 100, 100 << 10, 10} { // the third makes too large a run
			want = append(want, strings.Repeat(string(rune('a'+i)), size))
			mustAppend(t, s, partition(0), want[i+1])
		}
		if writes, refused := fsys.writes.Load(), fsys.refused.Load(); writes != c.writes || refused != c.refused {
			t.Errorf("%+v: %d direct writes, %d refused", c, writes, refused)
		}
		again, err := oncelog.Open("data", oncelog.Options{FS: mem.CrashClone(vfs.CrashOptions{}), JournalBytes: 8 << 20})
		succeed(t, err)
		if got := valuesOf(t, again, oncelog.ReadUncommitted); !slices.Equal(got, want) {
			t.Errorf("%+v: %d records are left", c, len(got))
		}
		succeed(t, again.Close(t.Context()))
	}
}
