package freeing

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog/internal/vfs"
)

const (
	segmentPath = "p/00000000000000000000.log"
	stepTime    = 10 * time.Millisecond
)

// disk is a Mem with a served Freer, on which each truncation takes stepTime.
type disk struct {
	vfs.Wrapper
	t     *testing.T
	mem   *vfs.Mem
	freer *Freer
	fs    vfs.FS // defers to freer

	isBusy    atomic.Bool
	syncFails atomic.Bool
	free      atomic.Int64

	mu    sync.Mutex
	sizes []int64 // to which files were shortened
}

func withDisk(t *testing.T, test func(d *disk)) {
	synctest.Test(t, func(t *testing.T) {
		mem := vfs.NewMem()
		d := &disk{FS: mem, t: t, mem: mem, freer: New()}
		d.free.Store(1 << 50)
		d.fs = d.freer.Defer(d, func() bool { return true })
		d.must(mem.Mkdir("p", 0o755))
		d.must(mem.SyncDir("."))
		ctx, cancel := context.WithCancel(context.Background())
		flushes := int64(0)
		go d.freer.Serve(ctx, func() int64 {
			if d.isBusy.Load() {
				flushes++
			}
			return flushes
		})
		test(d)
		cancel()
		d.freer.Close()
		if n, backlog := openFiles.Load(), d.freer.Backlog(); n != 0 || backlog != 0 {
			t.Errorf("%d files with %d bytes are open after Close", n, backlog)
		}
	})
}

func (d *disk) must(err error) {
	d.t.Helper()
	if err != nil {
		d.t.Fatal(err)
	}
}

func (d *disk) Space(string) (free, total int64) { return d.free.Load(), 1 << 50 }

func (d *disk) SyncDir(name string) error {
	if d.syncFails.Load() {
		return syscall.EIO
	}
	return d.FS.SyncDir(name)
}

func (d *disk) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	f, err := d.FS.OpenFile(name, flag, perm)
	return diskFile{vfs.FileWrapper{File: f}, d}, err
}

type diskFile struct {
	vfs.FileWrapper
	disk *disk
}

func (f diskFile) Truncate(size int64) error {
	time.Sleep(stepTime)
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	f.disk.sizes = append(f.disk.sizes, size)
	return f.File.Truncate(size)
}

// create durably creates a file without blocks.
func (d *disk) create(path string, size int64) {
	f, err := d.mem.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o644)
	d.must(err)
	d.must(f.Truncate(size))
	d.must(f.Sync())
	d.must(f.Close())
	d.must(d.mem.SyncDir("p"))
}

func (d *disk) removeDurably(path string) {
	d.must(d.fs.Remove(path))
	d.must(d.fs.SyncDir("p"))
}

// checkSteps waits for some time, and compares the sizes to which files were shortened, in steps.
func (d *disk) checkSteps(after time.Duration, want ...int64) {
	d.t.Helper()
	time.Sleep(after)
	for i := range want {
		want[i] *= stepBytes
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if !slices.Equal(d.sizes, want) {
		d.t.Errorf("files were shortened to %v, want %v", d.sizes, want)
	}
}

// timeToFree returns the simulated time until the backlog is gone.
func (d *disk) timeToFree() time.Duration {
	began := time.Now()
	for d.freer.Backlog() > 0 {
		time.Sleep(stepTime)
	}
	return time.Since(began)
}

func TestFreer_ShortensOnlyAfterDurableRemoval(t *testing.T) {
	withDisk(t, func(d *disk) {
		d.create(segmentPath, 3*stepBytes+5)
		d.must(d.fs.Remove(segmentPath))
		d.must(d.fs.SyncDir("."))
		d.checkSteps(time.Second)
		d.must(d.fs.SyncDir("p"))
		d.checkSteps(time.Second, 3, 2, 1)
	})
}

func TestFreer_FollowsTheDirectory(t *testing.T) {
	withDisk(t, func(d *disk) {
		d.create(segmentPath, 2*stepBytes)
		d.must(d.fs.Remove(segmentPath))
		d.must(d.fs.Rename("p", "q"))
		d.must(d.fs.Remove("q"))
		for _, other := range []string{"p", "q"} {
			d.must(d.fs.Mkdir(other, 0o755))
			d.must(d.fs.SyncDir(other))
		}
		d.checkSteps(time.Second)
		d.must(d.fs.SyncDir("."))
		d.checkSteps(time.Second, 1)
	})
}

func TestFreer_NeverShortensInDoubt(t *testing.T) {
	for name, remove := range map[string]func(d *disk){
		"no sync": func(d *disk) { d.must(d.fs.Remove(segmentPath)) },
		"failed sync": func(d *disk) {
			d.must(d.fs.Remove(segmentPath))
			d.syncFails.Store(true)
			if d.fs.SyncDir("p") == nil {
				d.t.Error("the error of the sync is lost")
			}
			d.syncFails.Store(false)
			d.must(d.fs.SyncDir("p"))
		},
		"link": func(d *disk) {
			d.must(d.mem.Link(segmentPath, "backup"))
			d.removeDurably(segmentPath)
		},
		"reader": func(d *disk) {
			_, err := d.mem.Open(segmentPath)
			d.must(err)
			d.removeDurably(segmentPath)
		},
		"wrapper": func(d *disk) {
			d.fs = d.freer.Defer(plainFS{d}, func() bool { return true })
			d.removeDurably(segmentPath)
		},
	} {
		t.Run(name, func(t *testing.T) {
			withDisk(t, func(d *disk) {
				d.create(segmentPath, 20*stepBytes)
				remove(d)
				if d.freer.Backlog() == 0 {
					t.Error("the file was freed by its removal")
				}
				d.checkSteps(patience + time.Second)
				if d.freer.Backlog() > 0 {
					t.Error("the file is still open")
				}
			})
		})
	}
}

// plainFS hides the optional methods of files, as a program's wrapper does.
type plainFS struct{ vfs.FS }

func (p plainFS) Open(name string) (vfs.File, error) { return p.OpenFile(name, os.O_RDONLY, 0) }

func (p plainFS) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	f, err := p.FS.OpenFile(name, flag, perm)
	return struct{ vfs.File }{f}, err
}

func TestFreer_WaitsForReader(t *testing.T) {
	withDisk(t, func(d *disk) {
		d.create(segmentPath, 2*stepBytes)
		reader, err := d.mem.Open(segmentPath)
		d.must(err)
		d.removeDurably(segmentPath)
		d.checkSteps(time.Second)
		d.must(reader.Close())
		d.checkSteps(time.Second, 1)
	})
}

func TestFreer_PausesAsFarAsAffordable(t *testing.T) {
	for _, c := range []struct {
		name        string
		steps, free int64
		isBusy      bool
		want        time.Duration
	}{
		{"idle", 100, 1 << 40, false, 100 * stepTime},
		{"appends", 100, 1 << 40, true, 400 * stepTime},
		{"large backlog", 500, 1 << 40, true, patience},
		{"disk fills", 100, 64<<20 + stepBytes, true, 100 / hurriedSteps * stepTime},
	} {
		t.Run(c.name, func(t *testing.T) {
			if c.steps*stepBytes > 64<<30 {
				t.Skip("the pages are too large for a file of a Mem")
			}
			withDisk(t, func(d *disk) {
				d.isBusy.Store(c.isBusy)
				d.free.Store(c.free)
				d.create(segmentPath, c.steps*stepBytes)
				d.removeDurably(segmentPath)
				if took := d.timeToFree(); (took - c.want).Abs() > 6*stepTime {
					t.Errorf("freeing took %v of simulated time, want %v", took, c.want)
				}
			})
		})
	}
}

func TestRemove_FreesAtOnce(t *testing.T) {
	for name, prepare := range map[string]func(d *disk){
		"full disk":   func(d *disk) { d.free.Store(1 << 20) },
		"remote disk": func(d *disk) { d.mem.SetPlace(vfs.Place{Kind: vfs.PlaceRemote}) },
		"closed":      func(d *disk) { d.freer.Close() },
	} {
		t.Run(name, func(t *testing.T) {
			withDisk(t, func(d *disk) {
				d.create(segmentPath, 2*stepBytes)
				prepare(d)
				d.removeDurably(segmentPath)
				if d.freer.Backlog() > 0 {
					t.Error("the file is still open")
				}
			})
		})
	}
}

func TestRemove_BoundsDescriptors(t *testing.T) {
	withDisk(t, func(d *disk) {
		for i := range openFilesMax() + 10 {
			path := fmt.Sprintf("p/%020d.log", i)
			d.create(path, stepBytes)
			d.must(d.fs.Remove(path))
		}
		if held := int64(len(d.freer.list())); held != openFilesMax() {
			t.Errorf("%d files are open, want %d", held, openFilesMax())
		}
		if !d.freer.FreeAll() || d.freer.FreeAll() {
			t.Error("only the first FreeAll must report freed files")
		}
	})
}
