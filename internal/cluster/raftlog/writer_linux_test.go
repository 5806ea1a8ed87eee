package raftlog

import (
	"io/fs"
	"path/filepath"
	"syscall"
	"testing"
	"unsafe"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs"
)

// directFS is ext4 in memory. It counts direct writes and their open files.
type directFS struct {
	vfs.FS
	t            *testing.T
	refuses      bool // as a device with larger blocks does
	writes, open int
}

type directFile struct {
	vfs.File
	fsys *directFS
}

func (*directFS) Place(string) (vfs.Place, error) { return vfs.Place{Name: "ext4"}, nil }

func (d *directFS) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	f, err := d.FS.OpenFile(name, flag&^syscall.O_DIRECT, perm)
	if err != nil || flag&syscall.O_DIRECT == 0 {
		return f, err
	}
	d.open++
	return directFile{f, d}, nil
}

func (f directFile) WriteAt(p []byte, pos int64) (int, error) {
	if (int64(uintptr(unsafe.Pointer(&p[0])))|pos|int64(len(p)))%4096 != 0 {
		f.fsys.t.Errorf("a direct write of %d bytes from %p at %d", len(p), p, pos)
	}
	if f.fsys.writes++; f.fsys.refuses {
		return 0, syscall.EINVAL
	}
	return f.File.WriteAt(p, pos)
}

func (f directFile) Close() error {
	f.fsys.open--
	return f.File.Close()
}

// fillAndLoad appends entries of all sizes to files that are used again, and reads them from there
// after each write, so that the page cache has the blocks of the next one.
func fillAndLoad(t *testing.T, fsys vfs.FS, dir string) {
	l := newLog(fsys, dir, fileBytes)
	prepareAndBegin(t, l)
	var want []*pb.Entry
	for range 2 {
		for _, size := range []int{100, 5000, 20_000, 0, 9000, directBytes - recordBytes - SumBytes, 300, directBytes + 5000, 300} {
			_, last := l.Bounds()
			want = append(want, entry(last.Index+1, 3, size))
			must(t, l.Append(want[len(want)-1:], nil, Progress{last.Index, last.Index}))
			if l.Evict(last.Index+1, 32<<20); !equals(t, l, want, 1<<20) {
				t.Fatalf("the entries differ after one of %d bytes", size)
			}
			must(t, l.Trim(last.Index, 8<<20))
		}
	}
	must(t, l.Close())
	if must(t, l.Load(origin)); !equals(t, l, want, 1<<20) {
		t.Error("the entries differ after Load")
	}
	must(t, l.Close())
}

func TestWriter_Direct(t *testing.T) {
	for _, refuses := range []bool{false, true} {
		fsys := &directFS{FS: vfs.NewMem(), t: t, refuses: refuses}
		// Two of the 18 entries take two writes. A device that refuses is asked once for each file.
		if fillAndLoad(t, fsys, dir); fsys.open != 0 || fsys.writes == 0 || (fsys.writes == 20) == refuses {
			t.Errorf("refuses %v: %d direct writes, and %d files are left open", refuses, fsys.writes, fsys.open)
		}
	}
	fillAndLoad(t, vfs.Machine(), filepath.Join(t.TempDir(), dir))
}

// Direct writes fail, tear and lose power as the others do.
func TestWriter_DirectModel(t *testing.T) {
	sample.Slow(t)
	direct := &directFS{t: t}
	compareWithModel(t, func(fsys vfs.FS) vfs.FS {
		direct.FS = fsys
		return direct
	})
	if direct.writes == 0 {
		t.Error("no write was direct")
	}
}
