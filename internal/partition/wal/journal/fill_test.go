package journal

import (
	"errors"
	"io/fs"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/oncelog/oncelog/internal/vfs"
)

// slowZeros is a file system on which filling takes longer than a run.
type slowZeros struct{ vfs.FS }

type slowFile struct{ vfs.File }

func (s slowZeros) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	f, err := s.FS.OpenFile(name, flag, perm)
	return slowFile{f}, err
}

func (f slowFile) WriteAt(p []byte, pos int64) (int, error) {
	if len(p) == zerosBytes && pos > 0 {
		time.Sleep(20 * time.Millisecond)
	}
	return f.File.WriteAt(p, pos)
}

// TestFiller flushes into a new file while that is being filled: no run is overwritten.
func TestFiller(t *testing.T) {
	const runs = 600 // of one block each; more than fillFirst
	fsys := slowZeros{vfs.NewMem()}
	j, err := Start(Options{FS: fsys, Dir: ".", Bytes: 6 << 20})
	must(t, err)
	l := join(t, j, 1, runs)
	for range runs {
		must(t, l.wait(l.publish(0, nil)))
	}
	must(t, j.Close())
	c := read(t, fsys)
	found := 0
	batches(t, c, func(int32, int64, uint64) { found++ })
	if c.Runs != runs || found != runs {
		t.Errorf("%d runs with %d batches, want %d", c.Runs, found, runs)
	}
}

// TestFiller_Fails lets flushes go on when the filler cannot write.
func TestFiller_Fails(t *testing.T) {
	fsys := vfs.NewMem()
	file, err := fsys.OpenFile(Name, os.O_RDWR|os.O_CREATE, 0o644)
	must(t, err)
	must(t, file.Close())
	f, err := newFiller(&Options{FS: fsys, Dir: "."})
	must(t, err)
	must(t, f.file.Close())
	go f.run(64 << 20)
	if !f.wait(32 << 20) {
		t.Error("the filler goes on without its file")
	}
}

// losingSyncs is a file system on which a sync of the filler fails and loses a run, whose own sync
// succeeds then.
type losingSyncs struct {
	vfs.FS
	opened  int // files named Name: first that of the flusher, then that of the filler
	written chan struct{}
	lost    chan struct{}
}

type losingFile struct {
	vfs.File
	fsys   *losingSyncs
	filler bool
}

func (l *losingSyncs) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	f, err := l.FS.OpenFile(name, flag, perm)
	if name != Name || err != nil {
		return f, err
	}
	l.opened++
	return losingFile{f, l, l.opened > 1}, nil
}

func (f losingFile) Datasync() error {
	if f.filler {
		<-f.fsys.written
		f.File.(vfs.Loser).LoseSync(vfs.CrashOptions{})
		close(f.fsys.lost)
		time.Sleep(20 * time.Millisecond)
		return syscall.EIO
	}
	close(f.fsys.written)
	<-f.fsys.lost
	return f.File.Datasync()
}

// TestFiller_LosesRun checks that no run counts as durable that a failed sync of the filler has lost.
func TestFiller_LosesRun(t *testing.T) {
	fsys := &losingSyncs{FS: vfs.NewMem(), written: make(chan struct{}), lost: make(chan struct{})}
	j, err := Start(Options{FS: fsys, Dir: ".", Bytes: 6 << 20})
	must(t, err)
	l := join(t, j, 1, 1)
	if err := l.wait(l.publish(0, nil)); !errors.Is(err, ErrFailed) {
		t.Errorf("the flush returned %v", err)
	}
	must(t, j.Close())
}
