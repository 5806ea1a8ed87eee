package catalog

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
	"github.com/oncelog/oncelog/log"
)

// copyDir is the target of the copies.
const copyDir = "copy"

// snapshotTopics has one topic at each level.
var snapshotTopics = []topic.Partition{at("fsync", 0), at("fsync", 1), at("os", 0)}

// busyStore returns a store with many small segments at both levels. Every partition has the
// values 0 to 59, and producer 7 sent 20 more batches to the first.
func busyStore(t testing.TB, fsys vfs.FS) *Catalog {
	t.Helper()
	c := mustOpen(t, on(fsys))
	mustCreate(t, c, "fsync", TopicConfig{Partitions: 2, SegmentBytes: 1000, Cleanup: CleanupDelete})
	mustCreate(t, c, "os", TopicConfig{Durability: log.DurabilityOS, SegmentBytes: 1000, Cleanup: CleanupDelete})
	for _, tp := range snapshotTopics {
		mustAppend(t, c, tp, numbers(60)...)
	}
	for i := range int32(20) {
		if _, err := appendTo(c, snapshotTopics[0], numbered(batch.Producer{ID: 7}, i)); err != nil {
			t.Fatal(err)
		}
	}
	return c
}

// wantCopy opens a copy and checks that it has what busyStore wrote.
func wantCopy(t testing.TB, fsys vfs.FS, dir string) {
	t.Helper()
	o := on(fsys)
	o.Dir = dir
	c := mustOpen(t, o)
	defer mustClose(t, c)
	if !c.found.Clean {
		t.Error("the copy has no mark of a clean stop")
	}
	for i, tp := range snapshotTopics {
		want := numbers(60)
		if i == 0 {
			want = append(want, numbers(20)...)
		}
		if got := values(t, c, tp); !slices.Equal(got, want) {
			t.Errorf("%s of the copy has %v, want %v", tp, got, want)
		}
	}
	if a, err := appendTo(c, snapshotTopics[0], numbered(batch.Producer{ID: 7}, 19)); err != nil || !a.Duplicate {
		t.Errorf("a batch that the original had is %+v, %v in the copy, want a duplicate", a, err)
	}
}

// A copy is complete and durable when Snapshot returns. Later changes of the copy do not
// affect the original, and the other way round.
func TestSnapshot(t *testing.T) {
	mem := newMem(t)
	c := busyStore(t, mem)
	made, err := c.Snapshot(t.Context(), copyDir)
	if err != nil {
		t.Fatal(err)
	}
	for i, p := range made {
		l, err := c.Partition(snapshotTopics[i])
		if err != nil {
			t.Fatal(err)
		}
		if f := l.Frontiers(); p.Partition != snapshotTopics[i] || p.LogStart != 0 || p.LogEnd != f.LogEnd || p.Refused != nil {
			t.Errorf("made %+v, the log is %+v", p, f)
		}
	}
	wantCopy(t, mem.CrashClone(vfs.CrashOptions{}), copyDir)
	for _, tp := range snapshotTopics {
		mustAppend(t, c, tp, numbers(40)...)
	}
	wantCopy(t, mem, copyDir)
	if err := removeTree(mem, copyDir); err != nil {
		t.Fatal(err)
	}
	if got := values(t, c, at("os", 0)); len(got) != 100 {
		t.Errorf("the original has %d records, want 100", len(got))
	}
}

// Segments that do not change any more are shared with the copy, once a checkpoint has
// recorded them. Neither store ever writes to a shared file.
func TestSnapshot_Shares(t *testing.T) {
	mem := newMem(t)
	c := busyStore(t, mem)
	if err := c.Checkpoint(t.Context()); err != nil {
		t.Fatal(err)
	}
	made, err := c.Snapshot(t.Context(), copyDir)
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range made {
		if p.Shared == 0 || p.Bytes-p.Shared > 2000 {
			t.Errorf("%s: %d bytes of %d are shared", p.Partition, p.Shared, p.Bytes)
		}
	}
	crashed := mem.KillClone() // neither was closed
	before := tree(t, crashed, dataDir)
	o := on(crashed)
	o.Dir = copyDir
	copied := mustOpen(t, o)
	for _, tp := range snapshotTopics {
		l, err := copied.Partition(tp)
		if err != nil {
			t.Fatal(err)
		}
		mustAppend(t, copied, tp, "more")
		if _, err := l.DeleteRecords(t.Context(), 10); err != nil {
			t.Fatal(err)
		}
	}
	mustClose(t, copied)
	sameTree(t, tree(t, crashed, dataDir), before)
}

// If any operation on the copy fails, Snapshot returns an error and leaves nothing, or makes a
// complete copy. The store continues to work.
func TestSnapshot_OperationFails(t *testing.T) {
	sample.Slow(t)
	mem := newMem(t)
	fsys := faultfs.New(mem, faultfs.Plan{})
	c := busyStore(t, fsys)
	onCopy := func(op faultfs.Op) bool {
		return strings.HasPrefix(op.Name, copyDir) || strings.HasPrefix(op.To, copyDir)
	}
	for _, cause := range []error{syscall.EIO, syscall.ENOSPC} {
		failed := 0
		for n, fired := 0, true; fired; n++ {
			fsys.SetPlan(faultfs.Plan{Faults: []faultfs.Fault{{N: n, Err: cause, Match: onCopy}}})
			_, err := c.Snapshot(t.Context(), copyDir)
			fired = fsys.Fired()
			fsys.SetPlan(faultfs.Plan{})
			if err == nil {
				wantCopy(t, mem.CrashClone(vfs.CrashOptions{}), copyDir)
				if err := removeTree(mem, copyDir); err != nil {
					t.Fatal(err)
				}
				continue
			}
			failed++
			if !errors.Is(err, cause) || errors.Is(err, log.ErrNoSpace) != (cause == syscall.ENOSPC) {
				t.Fatalf("n = %d: %v", n, err)
			}
			for _, dir := range []string{copyDir, copyDir + PartialSuffix} {
				if left := tree(t, mem, dir); len(left) > 0 {
					t.Fatalf("n = %d: %v left %v", n, err, left)
				}
			}
		}
		if failed < 50 {
			t.Errorf("%v: only %d snapshots failed", cause, failed)
		}
	}
	mustAppend(t, c, snapshotTopics[0], "more")
}

// If the process is killed or the power fails at any operation, there is no incomplete copy
// under the requested name. The error of the next snapshot says what was left.
func TestSnapshot_Killed(t *testing.T) {
	sample.Slow(t)
	whole, partial := 0, 0
	for n := 0; ; n += 7 {
		mem := newMem(t)
		var killed *vfs.Mem
		fsys := faultfs.New(mem, faultfs.Plan{})
		c := busyStore(t, fsys)
		fsys.SetPlan(faultfs.Plan{Hook: func(op faultfs.Op) error {
			if op.N == n {
				killed = mem.KillClone()
				if n%2 == 1 {
					killed = mem.CrashClone(vfs.CrashOptions{KeepUnsynced: 0.5, Rand: rand.New(rand.NewPCG(uint64(n), 0))})
				}
			}
			return nil
		}})
		if _, err := c.Snapshot(t.Context(), copyDir); err != nil {
			t.Fatal(err)
		}
		fsys.SetPlan(faultfs.Plan{})
		mustClose(t, c)
		if killed == nil {
			break
		}
		if len(tree(t, killed, copyDir)) > 0 {
			whole++
			wantCopy(t, killed, copyDir)
			continue
		}
		again := mustOpen(t, on(killed))
		_, err := again.Snapshot(t.Context(), copyDir)
		if err != nil && len(tree(t, killed, copyDir+PartialSuffix)) > 0 {
			partial++
			if !errors.Is(err, ErrSnapshotTarget) || !strings.Contains(err.Error(), "copy.partial is there, left by a backup or a restore that was killed") {
				t.Fatalf("n = %d: %v", n, err)
			}
			if err := removeTree(killed, copyDir+PartialSuffix); err != nil {
				t.Fatal(err)
			}
			_, err = again.Snapshot(t.Context(), copyDir)
		}
		if err != nil {
			t.Fatalf("n = %d: %v", n, err)
		}
		if n%2 == 0 { // otherwise the original may have lost records at level os
			wantCopy(t, killed, copyDir)
		}
		mustClose(t, again)
	}
	if partial < 20 {
		t.Errorf("%d left a part, %d a whole copy", partial, whole)
	}
}

func TestSnapshot_FullDevice(t *testing.T) {
	mem := newMem(t)
	c := busyStore(t, mem)
	mem.SetCapacity(mem.Used() + 60<<10)
	_, err := c.Snapshot(t.Context(), copyDir)
	if !errors.Is(err, log.ErrNoSpace) || !strings.Contains(err.Error(), "the device of copy is full: make room") {
		t.Errorf("got %v", err)
	}
	if left := tree(t, mem, copyDir+PartialSuffix); len(left) > 0 {
		t.Errorf("it left %v", left)
	}
	mem.SetCapacity(0)
	if _, err = c.Snapshot(t.Context(), copyDir); err != nil {
		t.Fatal(err)
	}
	wantCopy(t, mem, copyDir)
}

func TestSnapshot_Canceled(t *testing.T) {
	mem := newMem(t)
	fsys := faultfs.New(mem, faultfs.Plan{})
	c := busyStore(t, fsys)
	for n := 1; n < 200; n += 20 {
		ctx, cancel := context.WithCancel(t.Context())
		fsys.SetPlan(faultfs.Plan{Hook: func(op faultfs.Op) error {
			if op.N == n {
				cancel()
			}
			return nil
		}})
		if _, err := c.Snapshot(ctx, copyDir); !errors.Is(err, context.Canceled) {
			t.Errorf("n = %d: %v", n, err)
		}
		for _, dir := range []string{copyDir, copyDir + PartialSuffix} {
			if left := tree(t, mem, dir); len(left) > 0 {
				t.Fatalf("n = %d left %v", n, left)
			}
		}
	}
}

func TestSnapshot_Target(t *testing.T) {
	mem := newMem(t)
	c := busyStore(t, mem)
	if err := errors.Join(mem.Mkdir("empty", 0o755), mem.Mkdir("full", 0o755), mem.Mkdir("full/x-0", 0o755)); err != nil {
		t.Fatal(err)
	}
	for dir, want := range map[string]string{
		dataDir:              "lie in the data directory itself",
		dataDir + "/backup":  "lie in the data directory itself",
		"full":               "the directory is not empty",
		"full/../data/../x/": "", "empty": "",
		"none/copy": "make its parent directory first",
	} {
		_, err := c.Snapshot(t.Context(), dir)
		if want == "" && err != nil || want != "" && (err == nil || !strings.Contains(err.Error(), want)) {
			t.Errorf("%s: %v, want %q", dir, err, want)
		}
	}
	wantCopy(t, mem, "empty")
	if exists(mem, "backup") || exists(mem, "backup"+PartialSuffix) {
		t.Error("the data directory has something new")
	}
}

// A partition that is damaged is damaged in the copy too; the others are complete.
func TestSnapshot_Refused(t *testing.T) {
	mem := newMem(t)
	mustClose(t, busyStore(t, mem))
	flip(t, mem, fmt.Sprintf("os-0/%020d.log", 56), 70)
	var reported events
	o := on(mem)
	o.Events = reported.add
	c := mustOpen(t, o)
	_, damage := c.Partition(at("os", 0))
	made, err := c.Snapshot(t.Context(), copyDir)
	if err != nil || damage == nil {
		t.Fatal(err, damage)
	}
	if p := made[2]; p.Partition != at("os", 0) || p.Refused == nil || made[0].Refused != nil {
		t.Errorf("made %+v", made)
	}
	if n := len(reported.of(storage.EventPartitionRefused)); n != 2 {
		t.Errorf("reported %d refused partitions, want one when it opened and one when it was copied", n)
	}
	o.Dir = copyDir
	copied := mustOpen(t, o)
	if copied.found.Clean {
		t.Error("a copy with a damaged partition is marked clean")
	}
	if _, err := copied.Partition(at("os", 0)); !errors.Is(err, log.ErrCorrupt) {
		t.Errorf("in the copy the damaged partition answers %v", err)
	}
	if got := values(t, copied, at("fsync", 1)); !slices.Equal(got, numbers(60)) {
		t.Errorf("the copy has %v", got)
	}
}

// A copy has records that are deleted while it is made, but not a topic that is.
func TestSnapshot_DeletedMeanwhile(t *testing.T) {
	sample.Slow(t)
	for n := range 60 {
		mem := newMem(t)
		fsys := faultfs.New(mem, faultfs.Plan{})
		c := busyStore(t, fsys)
		mustCreate(t, c, "a", TopicConfig{Partitions: 2})
		mustAppend(t, c, at("a", 1), "of a")
		var operations atomic.Int64 // since the first partition
		fsys.SetPlan(faultfs.Plan{Hook: func(op faultfs.Op) error {
			copying := strings.HasPrefix(op.Name, copyDir+PartialSuffix+"/") && (operations.Load() > 0 || op.Kind == faultfs.Mkdir)
			if !copying || operations.Add(1) != int64(1+5*n) {
				return nil
			}
			for _, tp := range snapshotTopics {
				l, err := c.Partition(tp)
				if err == nil {
					_, err = l.DeleteRecords(t.Context(), 50)
				}
				if err != nil {
					t.Errorf("delete records of %s: %v", tp, err)
				}
			}
			if err := c.DeleteTopic(t.Context(), "a"); err != nil {
				t.Error(err)
			}
			return nil
		}})
		if _, err := c.Snapshot(t.Context(), copyDir); err != nil {
			t.Fatalf("n = %d: %v", n, err)
		}
		fsys.SetPlan(faultfs.Plan{})
		wantCopy(t, mem, copyDir)
		o := on(mem)
		o.Dir = copyDir
		copied := mustOpen(t, o)
		if copied.Width("a") != 0 {
			if got := values(t, copied, at("a", 1)); copied.Width("a") != 2 || !slices.Equal(got, []string{"of a"}) {
				t.Errorf("n = %d: a deleted topic has %d partitions in the copy, and the records %q", n, copied.Width("a"), got)
			}
		}
		mustClose(t, copied)
		if _, err := c.Partition(snapshotTopics[0]); err != nil {
			t.Fatal(err)
		}
		c.retain(t.Context())
		if exists(mem, fmt.Sprintf("fsync-0/%020d.log", 0)) {
			t.Error("the segments below the log start stay when the copy is done")
		}
		mustClose(t, c)
	}
}

// TestSnapshot_TargetIsLink checks that a copy is written to where a symbolic link leads, and
// never into the data directory, whichever path leads there.
func TestSnapshot_TargetIsLink(t *testing.T) {
	dir := t.TempDir()
	at := func(name string) string { return filepath.Join(dir, name) }
	if err := errors.Join(os.Mkdir(at("disk"), 0o755), os.Symlink("disk", at("link")), os.Symlink("data", at("store")), os.Symlink("none", at("dangling"))); err != nil {
		t.Fatal(err)
	}
	o := on(vfs.Machine())
	o.Dir = at("data")
	c := mustOpen(t, o)
	defer mustClose(t, c)
	mustCreate(t, c, "a", TopicConfig{})
	for name, want := range map[string]string{
		"store/copy": "lie in the data directory itself", "dangling": "does not exist", "link": "", "": "name a new directory",
	} {
		target := name
		if name != "" {
			target = at(name)
		}
		_, err := c.Snapshot(t.Context(), target)
		if want == "" && err != nil || want != "" && (!errors.Is(err, ErrSnapshotTarget) || !strings.Contains(err.Error(), want)) {
			t.Errorf("%q: %v, want %q", name, err, want)
		}
	}
	if _, err := os.Stat(at("disk/a-0")); err != nil {
		t.Error(err)
	}
}

// TestSnapshot_SameTarget starts a second snapshot to the same directory at each of the first
// operations of one. One of them makes the copy, and the other returns an error with the
// reason.
func TestSnapshot_SameTarget(t *testing.T) {
	for n := range int32(6) {
		mem := newMem(t)
		fsys := faultfs.New(mem, faultfs.Plan{})
		c := busyStore(t, fsys)
		var other error
		var seen atomic.Int32 // operations on the copy: maintenance has none there
		fsys.SetPlan(faultfs.Plan{Hook: func(op faultfs.Op) error {
			if strings.HasPrefix(op.Name, copyDir) && seen.Add(1) == n+1 {
				_, other = c.Snapshot(t.Context(), copyDir)
			}
			return nil
		}})
		_, err := c.Snapshot(t.Context(), copyDir)
		fsys.SetPlan(faultfs.Plan{})
		if (err == nil) == (other == nil) {
			t.Errorf("n = %d: one says %v, the other %v", n, err, other)
			continue
		}
		if err := errors.Join(err, other); !errors.Is(err, ErrSnapshotTarget) || strings.Contains(err.Error(), "remove it") {
			t.Errorf("n = %d: %v", n, err)
		}
		wantCopy(t, mem, copyDir)
		mustClose(t, c)
	}
}

// TestSnapshot_Permissions checks that a copy is not accessible to more users than the data
// directory, or than the empty directory that it fills.
func TestSnapshot_Permissions(t *testing.T) {
	dir := t.TempDir()
	o := on(vfs.Machine())
	o.Dir = filepath.Join(dir, "data")
	if err := errors.Join(os.Mkdir(o.Dir, 0o700), os.Mkdir(filepath.Join(dir, "there"), 0o750), os.Mkdir(filepath.Join(dir, "open"), 0o755)); err != nil {
		t.Fatal(err)
	}
	c := mustOpen(t, o)
	defer mustClose(t, c)
	mustCreate(t, c, "a", TopicConfig{})
	for name, want := range map[string]os.FileMode{"new": 0o700, "there": 0o750, "open": 0o750} {
		_, err := c.Snapshot(t.Context(), filepath.Join(dir, name))
		if err != nil {
			t.Fatal(err)
		}
		info, err := os.Stat(filepath.Join(dir, name))
		if err != nil || info.Mode().Perm() != want {
			t.Errorf("%s: %v, %v, want %v", name, info.Mode(), err, want)
		}
	}
}

// TestSnapshot_RepeatedAfterCancel cancels a snapshot while the disk hangs, and repeats it before
// the first one has removed its files.
func TestSnapshot_RepeatedAfterCancel(t *testing.T) {
	mem := newMem(t)
	fsys := faultfs.New(mem, faultfs.Plan{})
	c := busyStore(t, fsys)
	ctx, cancel := context.WithCancel(t.Context())
	hold := make(chan struct{})
	fsys.SetPlan(faultfs.Plan{Hook: func(op faultfs.Op) error {
		if op.Kind == faultfs.Sync && strings.HasPrefix(op.Name, copyDir) && ctx.Err() == nil {
			cancel()
			<-hold
		}
		return nil
	}})
	if _, err := c.Snapshot(ctx, copyDir); !errors.Is(err, context.Canceled) {
		t.Errorf("the canceled snapshot: %v", err)
	}
	impatient, stop := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer stop()
	if _, err := c.Snapshot(impatient, copyDir); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("while the disk hangs: %v", err)
	}
	close(hold)
	if _, err := c.Snapshot(t.Context(), copyDir); err != nil {
		t.Fatal(err)
	}
	wantCopy(t, mem, copyDir)
}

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
