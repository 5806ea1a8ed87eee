package vfs

import (
	"errors"
	"io/fs"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
)

func reopen(t *testing.T, fsys FS, name string) File {
	t.Helper()
	f, err := fsys.OpenFile(name, os.O_RDWR, 0)
	must(t, err)
	return f
}

// failWriteBack loses the unsynced pages of a file of a Mem, before any sync reports that.
func failWriteBack(f File, err error) { unwrapAll(f).(Loser).LoseWriteBack(CrashOptions{}, err) }

// TestMem_ReportsErrorOncePerOpenFile takes its expected values from the documentation of errseq_t in Linux.
func TestMem_ReportsErrorOncePerOpenFile(t *testing.T) {
	fsys := NewMem()
	first := create(t, fsys, "f")
	second := reopen(t, fsys, "f")
	writeAt(t, first, "lost", 0)
	failWriteBack(first, syscall.ENOSPC)
	for _, f := range []File{first, second, reopen(t, fsys, "f")} { // the third is opened before anyone has seen the error
		wantErr(t, f.Sync(), syscall.ENOSPC)
		must(t, f.Sync())
	}
	must(t, reopen(t, fsys, "f").Sync())
}

func TestGuard_NoSyncCountsAfterAFailure(t *testing.T) {
	mem := NewMem()
	fsys := Guard(mem)
	f := create(t, fsys, "f")
	writeAt(t, f, "lost", 0)
	m := mapFile(t, f, 4, true)
	failWriteBack(f, syscall.ENOSPC)
	wantErr(t, f.Sync(), syscall.ENOSPC)
	refused := func(what string, err error) {
		t.Helper()
		if _, ok := errors.AsType[*FailedSyncError](err); !ok || IsFull(err) {
			t.Errorf("%s returns %v", what, err)
		}
	}
	refused("Sync", f.Sync())
	refused("Datasync", f.Datasync())
	refused("SyncRange", SyncRange(f, 0, 4))
	refused("StartSync", StartSync(f, 0, 4))
	refused("the mapping", m.Sync(0, 4))
	must(t, errors.Join(m.Close(), f.Close()))
	refused("a later descriptor", reopen(t, fsys, "./f").Sync())
	must(t, fsys.Rename("f", "g"))
	refused("the renamed file", reopen(t, fsys, "g").Sync())

	must(t, create(t, fsys, "f").Sync())
	must(t, reopen(t, Guard(fsys), "g").Sync())
	must(t, WriteTemp(fsys, "g", []byte("new")))
}

// takingFS has files whose StartSync takes the error of a failed write-back, so that the next sync succeeds.
type takingFS struct{ FS }

type takingFile struct{ File }

func (t takingFS) OpenFile(name string, flag int, perm fs.FileMode) (File, error) {
	f, err := t.FS.OpenFile(name, flag, perm)
	return takingFile{f}, err
}

func (f takingFile) Unwrap() File               { return f.File }
func (f takingFile) StartSync(_, _ int64) error { return f.Sync() }

func TestGuard_NoSyncCountsAfterAFailedStart(t *testing.T) {
	f := create(t, Guard(takingFS{NewMem()}), "f")
	writeAt(t, f, "lost", 0)
	failWriteBack(f, syscall.ENOSPC)
	if err := StartSync(f, 0, 4); !errors.Is(err, syscall.ENOSPC) || IsShortage(err) {
		t.Errorf("StartSync returns %v", err)
	}
	if err := f.Datasync(); !IsFailedSync(err) {
		t.Errorf("the next sync returns %v", err)
	}
}

// pausingFS makes the first sync of all pause after the kernel has answered it.
type pausingFS struct {
	FS
	pause  chan struct{}
	paused bool
}

type pausingFile struct {
	File
	fsys *pausingFS
}

func (p *pausingFS) OpenFile(name string, flag int, perm fs.FileMode) (File, error) {
	f, err := p.FS.OpenFile(name, flag, perm)
	return pausingFile{f, p}, err
}

func (f pausingFile) Unwrap() File { return f.File }

func (f pausingFile) Sync() error {
	err := f.File.Sync()
	if !f.fsys.paused {
		f.fsys.paused = true
		<-f.fsys.pause
	}
	return err
}

// TestGuard_SyncWaitsForTheOneThatTookItsError: the kernel answers the second sync with success, before the
// first one has returned.
func TestGuard_SyncWaitsForTheOneThatTookItsError(t *testing.T) {
	for _, sameDescriptor := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			pausing := &pausingFS{FS: NewMem(), pause: make(chan struct{})}
			fsys := Guard(pausing)
			f := create(t, fsys, "f")
			writeAt(t, f, "lost", 0)
			failWriteBack(f, syscall.EIO)
			results := make(chan error, 2)
			go func() { results <- f.Sync() }()
			synctest.Wait()
			other := f
			if !sameDescriptor {
				other = reopen(t, fsys, "f")
			}
			go func() { results <- other.Sync() }()
			synctest.Wait()
			close(pausing.pause)
			wantErr(t, <-results, syscall.EIO)
			wantErr(t, <-results, syscall.EIO)
		})
	}
}

func TestGuard_ForgetsClosedFiles(t *testing.T) {
	fsys := Guard(NewMem())
	must(t, Replace(fsys, "f", []byte("content")))
	f := reopen(t, fsys, "f")
	m := mapFile(t, f, 4, true)
	must(t, errors.Join(f.Close(), m.Sync(0, 4), m.Close()))
	if states := fsys.(*guard).states; len(states) != 0 {
		t.Errorf("the guard still has %v", states)
	}
}

// An error from before the first write is discarded, and no later one is. Reading takes none.
func TestGuard_TakesOldErrorOnce(t *testing.T) {
	mem := NewMem()
	earlier := create(t, mem, "f")
	failWriteBack(earlier, syscall.EIO)
	fsys, calls := Guard(mem), 0
	BeforeWrites(fsys, func(below FS) {
		calls++
		TakeOldError(below, "f")
	})
	reader, err := fsys.OpenFile("f", os.O_RDONLY, 0)
	must(t, err)
	must(t, reader.Close())
	if calls != 0 {
		t.Error("a reader has taken the error")
	}
	f := reopen(t, fsys, "f")
	must(t, f.Sync())
	writeAt(t, f, "lost", 0)
	failWriteBack(f, syscall.EIO)
	must(t, f.Close())
	wantErr(t, reopen(t, fsys, "f").Sync(), syscall.EIO)
}
