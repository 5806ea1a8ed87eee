package catalog

import (
	"errors"
	"io"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// wideValues are long enough for an entry in the indexes.
var wideValues = []string{strings.Repeat("a", 5000), "b", "c"}

// wideStore returns a busyStore with enough partitions for a copy that syncs them together.
func wideStore(t *testing.T, fsys vfs.FS) *Catalog {
	t.Helper()
	c := busyStore(t, fsys)
	mustCreate(t, c, "wide", TopicConfig{Partitions: togetherMin, SegmentBytes: 1 << 20})
	for i := range int32(togetherMin) {
		mustAppend(t, c, at("wide", i), wideValues...)
	}
	return c
}

// wantWideCopy checks that the copy has what wideStore wrote.
func wantWideCopy(t *testing.T, fsys vfs.FS) {
	t.Helper()
	wantCopy(t, fsys, copyDir)
	o := on(fsys)
	o.Dir = copyDir
	c := mustOpen(t, o)
	defer mustClose(t, c)
	for i := range int32(togetherMin) {
		if got := values(t, c, at("wide", i)); !slices.Equal(got, wideValues) {
			t.Errorf("partition %d of the copy has %.10q", i, got)
		}
	}
}

func isSync(op faultfs.Op) bool { return op.Kind == faultfs.Sync || op.Kind == faultfs.SyncDir }

// The copy of many partitions syncs only their large files one by one, and writes each index of a
// partition at rest once. A power loss afterwards changes none of its files.
func TestSnapshot_ManyPartitions(t *testing.T) {
	mem := newMem(t)
	fsys := faultfs.New(mem, faultfs.Plan{})
	mustClose(t, wideStore(t, fsys))
	c := mustOpen(t, on(fsys))
	mustCreate(t, c, "large", TopicConfig{SegmentBytes: 4 << 20})
	for range 3 {
		mustAppend(t, c, at("large", 0), strings.Repeat("x", 400<<10))
	}
	var small, large, indexes atomic.Int64
	fsys.SetPlan(faultfs.Plan{Hook: func(op faultfs.Op) error {
		switch {
		case isSync(op) && strings.Contains(op.Name, PartialSuffix+"/wide-"):
			small.Add(1)
		case isSync(op) && strings.Contains(op.Name, PartialSuffix+"/large-"):
			large.Add(1)
		case op.Kind == faultfs.Rename && strings.Contains(op.To, PartialSuffix+"/wide-") && strings.HasSuffix(op.To, ".index"):
			indexes.Add(1)
		}
		return nil
	}})
	if _, err := c.Snapshot(t.Context(), copyDir); err != nil {
		t.Fatal(err)
	}
	if small.Load() > 0 || large.Load() == 0 {
		t.Errorf("%d syncs in small partitions and %d in the large one; want them only in the large one", small.Load(), large.Load())
	}
	if indexes.Load() != togetherMin {
		t.Errorf("%d offset indexes were written for %d segments", indexes.Load(), togetherMin)
	}
	crashed := mem.CrashClone(vfs.CrashOptions{})
	got, want := tree(t, crashed, copyDir), tree(t, mem, copyDir)
	lock := filepath.Join(copyDir, datadir.LockFile) // Its content is never synced.
	got[lock] = want[lock]
	sameTree(t, got, want)
	wantWideCopy(t, crashed)
}

// A power loss at any sync leaves the complete copy or one that does not open, and a failed sync never leaves an
// incomplete one. The target exists, so no rename hides the copy.
func TestSnapshot_ManyPartitionsInterrupted(t *testing.T) {
	sample.Slow(t)
	mem := newMem(t)
	fsys := faultfs.New(mem, faultfs.Plan{})
	c := wideStore(t, fsys)
	failed := 0
	for n := 0; ; n++ {
		if err := errors.Join(removeTree(mem, copyDir), mem.Mkdir(copyDir, 0o700), mem.SyncDir(".")); err != nil {
			t.Fatal(err)
		}
		var crashed *vfs.Mem
		var syncs atomic.Int64
		fsys.SetPlan(faultfs.Plan{Hook: func(op faultfs.Op) error {
			if !isSync(op) || !strings.HasPrefix(op.Name, copyDir) || syncs.Add(1) != int64(n+1) {
				return nil
			}
			crashed = mem.CrashClone(vfs.CrashOptions{KeepUnsynced: 0.5, Rand: rand.New(rand.NewPCG(uint64(n), 0))})
			return syscall.EIO
		}})
		_, err := c.Snapshot(t.Context(), copyDir)
		fsys.SetPlan(faultfs.Plan{})
		if err == nil {
			wantWideCopy(t, mem.CrashClone(vfs.CrashOptions{}))
		} else if errors.Is(err, syscall.EIO) {
			failed++
		} else {
			t.Fatalf("sync %d: %v", n, err)
		}
		if crashed == nil {
			break
		}
		o := on(crashed)
		o.Dir = copyDir
		if left, err := Open(o); err == nil {
			isEmpty := len(left.all()) == 0
			mustClose(t, left) // The mark of a clean stop comes last, so the complete copy may have lacked it.
			if !isEmpty {
				wantWideCopy(t, crashed)
			}
		}
	}
	if failed < 5 {
		t.Errorf("only %d snapshots failed", failed)
	}
}

// watched is a file system whose lock on a copy reports failed writes through a function, or not at all if that is nil.
type watched struct {
	*vfs.Mem
	failedWrite func() error
}

type watchedLock struct {
	io.Closer
	failedWrite func() error
}

func (l watchedLock) FailedWrite([]string) error { return l.failedWrite() }

func (w watched) Lock(name string) (io.Closer, error) {
	lock, err := w.Mem.Lock(name)
	switch {
	case err != nil || !strings.HasPrefix(name, copyDir):
		return lock, err
	case w.failedWrite == nil:
		return struct{ io.Closer }{lock}, nil
	}
	return watchedLock{lock, w.failedWrite}, nil
}

// A write error that only the lock's descriptor reports fails the copy if it happens meanwhile. After an earlier
// error, or if the lock reports none, the files are synced one by one.
func TestSnapshot_ManyPartitionsWriteError(t *testing.T) {
	var checks int
	for name, test := range map[string]struct {
		failedWrite func() error
		want        error
	}{
		"unwatched": {},
		"earlier":   {failedWrite: func() error { return syscall.EIO }},
		"meanwhile": {want: syscall.EIO, failedWrite: func() error {
			checks++
			if checks > 1 {
				return syscall.EIO
			}
			return nil
		}},
	} {
		t.Run(name, func(t *testing.T) {
			mem := newMem(t)
			_, err := wideStore(t, watched{mem, test.failedWrite}).Snapshot(t.Context(), copyDir)
			if !errors.Is(err, test.want) {
				t.Fatalf("got %v, want %v", err, test.want)
			}
			if err == nil {
				wantWideCopy(t, mem.CrashClone(vfs.CrashOptions{}))
			} else if left := len(tree(t, mem, copyDir)) + len(tree(t, mem, copyDir+PartialSuffix)); left > 0 {
				t.Errorf("%d files are left", left)
			}
		})
	}
}
