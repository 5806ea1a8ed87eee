package journal

import (
	"io/fs"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"unsafe"

	"github.com/oncelog/oncelog/internal/basics/overlap"
	"github.com/oncelog/oncelog/internal/vfs"
)

// directFS is ext4 in memory. It counts direct writes, and holds up the filler.
type directFS struct {
	vfs.FS
	t       *testing.T
	fill    chan struct{} // closed: the filler may write
	refuses atomic.Bool   // as a device with larger blocks does
	writes  atomic.Int32
	before  func(p []byte) // called before each direct write; may be nil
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
		if f.fsys.before != nil {
			f.fsys.before(p)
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
	wantBatches(t, fsys, runs)
}

// stagedBatches is the number of batches in a run that is written from the stage.
const stagedBatches = 2 * stagedBytesMin / waitingBatch

// publishStaged publishes such a run, and returns the offset after it.
func (l *waitingLog) publishStaged() (next int64) {
	l.j.flushMu.Lock() // so that the journal's goroutine takes no part of it
	defer l.j.release()
	for range stagedBatches {
		next = l.publish(0, nil)
	}
	return next
}

// isInStage reports whether p begins in the stage of a journal.
func isInStage(j *Journal, p []byte) bool {
	stage := j.writer.stage
	return stage != nil && uintptr(unsafe.Pointer(&p[0]))-uintptr(unsafe.Pointer(stage)) < uintptr(len(stage))
}

// wantBatches checks the number and the bytes of the batches in a journal's file.
func wantBatches(t *testing.T, fsys vfs.FS, want int) {
	t.Helper()
	found := 0
	batches(t, read(t, fsys), func(int32, int64, uint64) { found++ })
	if found != want {
		t.Errorf("%d batches, want %d", found, want)
	}
}

func TestDirect_StageOnlyForLargerRuns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fsys := &directFS{FS: vfs.NewMem(), t: t}
		j := started(t, Options{FS: fsys})
		l, staged := join(t, j, 1, 1+2*stagedBatches), 0
		fsys.before = func(p []byte) {
			if isInStage(j, p) {
				staged++
			}
		}
		must(t, l.wait(l.publish(0, nil)))
		if j.writer.stage != nil {
			t.Error("a small run has taken a stage")
		}
		must(t, l.wait(l.publishStaged()))
		fsys.refuses.Store(true) // The same bytes then go through the page cache.
		must(t, l.wait(l.publishStaged()))
		must(t, j.Close())
		if staged != 2 || j.writer.stage != nil {
			t.Errorf("%d of 2 writes came from the stage, and after Close it is %p", staged, j.writer.stage)
		}
		wantBatches(t, fsys, 1+2*stagedBatches)
	})
}

// TestDirect_FlightsShareTheStage holds the writes of all flights back until each has gathered its run.
func TestDirect_FlightsShareTheStage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const rounds = 2
		fsys := &directFS{FS: vfs.NewMem(), t: t}
		j := started(t, Options{FS: vfs.Tuned(fsys, vfs.Tuning{Overlap: true})})
		l := join(t, j, 1, rounds*overlap.DepthMax*stagedBatches)
		var staged atomic.Int32
		for range rounds {
			gathered := make(chan struct{})
			fsys.before = func(p []byte) {
				if isInStage(j, p) {
					staged.Add(1)
				}
				<-gathered
			}
			for range overlap.DepthMax {
				l.publishStaged()
				j.TryFlush()
				synctest.Wait()
			}
			if n := staged.Swap(0); n != overlap.DepthMax {
				t.Errorf("%d runs are in the stage, want %d", n, overlap.DepthMax)
			}
			close(gathered)
			synctest.Wait()
		}
		must(t, j.Close())
		wantBatches(t, fsys, rounds*overlap.DepthMax*stagedBatches)
	})
}
