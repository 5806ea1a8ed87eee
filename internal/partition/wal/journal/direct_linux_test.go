package journal

import (
	"io/fs"
	"sync/atomic"
	"syscall"
	"testing"
	"unsafe"

	"github.com/oncelog/oncelog/internal/vfs"
)

// directFS is ext4 in memory. It counts direct writes, and holds up the filler.
type directFS struct {
	vfs.FS
	t       *testing.T
	fill    chan struct{} // closed: the filler may write
	refuses atomic.Bool   // as a device with larger blocks does
	writes  atomic.Int32
}

type directFile struct {
	vfs.File
	fsys   *directFS
	direct bool
}

func (*directFS) Place(string) (vfs.Place, error) { return vfs.Place{Name: "ext4"}, nil }

func (d *directFS) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	f, err := d.FS.OpenFile(name, flag&^syscall.O_DIRECT, perm)
	return directFile{f, d, flag&syscall.O_DIRECT != 0}, err
}

func (f directFile) WriteAt(p []byte, pos int64) (int, error) {
	if f.direct {
		if (int64(uintptr(unsafe.Pointer(&p[0])))|pos|int64(len(p)))%4096 != 0 {
			f.fsys.t.Errorf("a direct write of %d bytes from %p at %d", len(p), p, pos)
		}
		if f.fsys.writes.Add(1); f.fsys.refuses.Load() {
			return 0, syscall.EINVAL
		}
	} else if pos == fillFirst {
		<-f.fsys.fill
	}
	return f.File.WriteAt(p, pos)
}

func TestDirect_AfterTheFillerUntilRefused(t *testing.T) {
	const runs = 9
	fsys := &directFS{FS: vfs.NewMem(), t: t, fill: make(chan struct{})}
	j, err := Start(Options{FS: fsys, Dir: ".", Bytes: 6 << 20})
	must(t, err)
	l, filler := join(t, j, 1, runs), j.filler
	threeRuns := func(when string, direct int32) {
		for range 3 {
			must(t, l.wait(l.publish(0, nil)))
		}
		if got := fsys.writes.Swap(0); got != direct {
			t.Errorf("%s: %d direct writes, want %d", when, got, direct)
		}
	}
	threeRuns("beside the filler", 0)
	close(fsys.fill)
	filler.wait(1 << 40)
	threeRuns("after it", 3)
	fsys.refuses.Store(true)
	threeRuns("refused", 1)
	must(t, j.Close())
	found := 0
	batches(t, read(t, fsys), func(int32, int64, uint64) { found++ })
	if found != runs {
		t.Errorf("%d batches, want %d", found, runs)
	}
}
