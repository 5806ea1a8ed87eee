package catalog

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
	"github.com/oncelog/oncelog/log"
)

// heldBack returns a directory whose rescue file has records of a-0 and b-0. Their directories
// were away when it was opened after a crash, and are back.
func heldBack(t *testing.T) *vfs.Mem {
	t.Helper()
	mem := usedDirectory(t, true)
	rename := func(from, to string) {
		if err := errors.Join(mem.Rename(filepath.Join(dataDir, from), filepath.Join(dataDir, to)), mem.SyncDir(dataDir)); err != nil {
			t.Fatal(err)
		}
	}
	for _, name := range []string{"a-0", "b-0"} {
		rename(name, name+".away")
	}
	mustClose(t, mustOpen(t, on(mem)))
	for _, name := range []string{"a-0", "b-0"} {
		rename(name+".away", name)
	}
	return mem
}

// refusedIn opens a directory and returns which partitions are refused, each because of the
// rescue file and with an event. They can be read; the others have all records and take
// another.
func refusedIn(t *testing.T, mem *vfs.Mem, want map[topic.Partition]int) (refused []topic.Partition) {
	t.Helper()
	var mu sync.Mutex
	reported := map[topic.Partition]bool{}
	o := on(mem)
	o.Events = func(e Event) {
		mu.Lock()
		defer mu.Unlock()
		reported[e.Partition] = reported[e.Partition] || e.Kind == storage.EventPartitionRefused
	}
	c := mustOpen(t, o)
	defer mustClose(t, c)
	for _, p := range c.all() {
		if p.err == nil {
			if got := len(values(t, c, p.Partition)); got != want[p.Partition] {
				t.Errorf("%s serves %d records, want %d", p.Partition, got, want[p.Partition])
			}
			continue
		}
		refused = append(refused, p.Partition)
		if !errors.Is(p.err, log.ErrCorrupt) || !reported[p.Partition] || p.around == nil {
			t.Errorf("%s refuses with %v; reported %v, readable %v", p.Partition, p.err, reported[p.Partition], p.around != nil)
		}
		if err := c.Reopen(t.Context(), p.Partition); !errors.Is(err, log.ErrCorrupt) {
			t.Errorf("%s opens again: %v", p.Partition, err)
		}
	}
	return refused
}

// TestOpen_DamagedRescueFile damages the rescue file all over. Only the partition whose
// records are hit is refused, also at the next opening, until it is repaired.
func TestOpen_DamagedRescueFile(t *testing.T) {
	sample.Slow(t)
	if *direct {
		t.Skip("there is no journal")
	}
	mem := heldBack(t)
	want := map[topic.Partition]int{at("a", 0): 60, at("a", 1): 60, at("b", 0): 120}
	if refused := refusedIn(t, mem.KillClone(), want); len(refused) > 0 {
		t.Fatalf("without damage %v refuse", refused)
	}
	file, err := vfs.ReadFile(mem, filepath.Join(dataDir, wal.RescueFile), 1<<30)
	if err != nil {
		t.Fatal(err)
	}
	hit := map[topic.Partition]int{}
	damage := func(what string, pos int, content []byte, most int) {
		t.Helper()
		damaged := mem.KillClone()
		if err := errors.Join(vfs.WriteTemp(damaged, filepath.Join(dataDir, wal.RescueFile), content), damaged.SyncDir(dataDir)); err != nil {
			t.Fatal(err)
		}
		sameVerdict(t, damaged, uint64(pos))
		refused := refusedIn(t, damaged, want)
		if len(refused) > most {
			t.Errorf("%s %d: %v refuse", what, pos, refused)
		}
		for _, tp := range refused {
			hit[tp]++
		}
		if again := refusedIn(t, damaged, want); !slices.Equal(again, refused) {
			t.Errorf("%s %d: %v refuse, and %v when it is opened again", what, pos, refused, again)
		}
		if len(refused) == 0 {
			return
		}
		if r := mustRepair(t, damaged, true); !r.Sound {
			t.Errorf("%s %d: not repaired: %+v", what, pos, r)
		}
		c := mustOpen(t, on(damaged))
		for tp, n := range want {
			if got := len(values(t, c, tp)); got > n || got < n && !slices.Contains(refused, tp) {
				t.Errorf("%s %d: repaired %s has %d records, had %d", what, pos, tp, got, n)
			}
			mustAppend(t, c, tp, "next")
		}
		mustClose(t, c)
	}
	for pos := 0; pos < len(file); pos += 397 {
		content := slices.Clone(file)
		content[pos] ^= 0x21
		damage("byte", pos, content, 1)
	}
	if hit[at("a", 0)] == 0 || hit[at("b", 0)] == 0 || hit[at("a", 1)] > 0 {
		t.Errorf("refused, by partition: %v", hit)
	}
	for size := 0; size < len(file); size += 4096 {
		most := 2
		if size == 0 {
			most = 3 // nothing shows which partitions it had records of
		}
		damage("cut to", size, file[:size], most)
	}
}

// The tests of this file queue an append to a-0 and then one to b-0. The second must never survive without the first.

// twoTopics returns a catalog whose topics a and b have one durable record each.
func twoTopics(t *testing.T, manual bool) (*Catalog, *vfs.Mem, *faultfs.FS) {
	if *direct {
		t.Skip("there is no journal")
	}
	mem := newMem(t)
	fsys := faultfs.New(mem, faultfs.Plan{})
	o := on(fsys)
	o.Manual, o.Parallelism = manual, 1
	c := mustOpen(t, o)
	for _, name := range []string{"a", "b"} {
		mustCreate(t, c, name, TopicConfig{})
		mustAppend(t, c, at(name, 0), "durable")
	}
	return c, mem, fsys
}

func queuePair(t *testing.T, c *Catalog) {
	t.Helper()
	for _, name := range []string{"a", "b"} {
		l, err := c.Partition(at(name, 0))
		if err == nil {
			_, err = l.Append(t.Context(), record("queued"), log.AppendOptions{NoWait: true})
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

// wantPrefix opens a directory after queuePair.
func wantPrefix(t *testing.T, mem *vfs.Mem) {
	t.Helper()
	c := mustOpen(t, on(mem))
	defer mustClose(t, c)
	a, b := values(t, c, at("a", 0)), values(t, c, at("b", 0))
	if slices.Contains(b, "queued") && !slices.Contains(a, "queued") {
		t.Errorf("b has %q, and a only %q", b, a)
	}
}

func onJournal(kind faultfs.Kind, err error) faultfs.Plan {
	return faultfs.Plan{Faults: []faultfs.Fault{{Kinds: []faultfs.Kind{kind}, Forever: true, Err: err,
		Match: func(op faultfs.Op) bool { return filepath.Base(op.Name) == wal.JournalFile }}}}
}

func rescueNow(t *testing.T, c *Catalog, tp topic.Partition) error {
	t.Helper()
	c.space.mu.Lock()
	defer c.space.mu.Unlock()
	return c.space.rescue([]topic.Partition{tp})
}

// TestRescue_RetriesAddNothing rescues a partition again and again, as a store does while it cannot free its journal.
func TestRescue_RetriesAddNothing(t *testing.T) {
	c, mem, _ := twoTopics(t, true)
	for range 3 {
		if err := rescueNow(t, c, at("a", 0)); err != nil {
			t.Fatal(err)
		}
	}
	wantOneRescued(t, mem, c.keyOf(at("a", 0)))
}

func wantOneRescued(t *testing.T, mem *vfs.Mem, key wal.Key) {
	t.Helper()
	r, err := wal.ReadRecovery(mem, dataDir, wal.State{}, true)
	if err != nil {
		t.Fatal(err)
	}
	if pieces := r.Pieces(key); len(pieces) != 1 {
		t.Errorf("the rescue file has %d pieces for one durable append", len(pieces))
	}
}

// TestRescue_RunNotSynced writes and fails to sync a run just when the rescue of a partition opens the journal.
func TestRescue_RunNotSynced(t *testing.T) {
	c, mem, fsys := twoTopics(t, true)
	queuePair(t, c)
	fsys.SetPlan(onJournal(faultfs.Sync, nil).And(faultfs.Plan{Hook: func(op faultfs.Op) error {
		if op.Kind == faultfs.Open && filepath.Base(op.Name) == wal.JournalFile {
			c.journal().TryFlush()
		}
		return nil
	}}))
	if err := rescueNow(t, c, at("b", 0)); err != nil || c.journal().Err() == nil {
		t.Fatalf("the rescue returns %v, and the journal %v", err, c.journal().Err())
	}
	wantOneRescued(t, mem, c.keyOf(at("b", 0)))
	if err := rescueNow(t, c, at("a", 0)); !errors.Is(err, wal.ErrFailed) {
		t.Errorf("a rescue from the failed journal returns %v", err)
	}
	wantPrefix(t, mem.CrashClone(vfs.CrashOptions{}))
}

// TestClose_FlushFails closes a store whose disk has no space for the last run, and has some again after the first log
// is closed.
func TestClose_FlushFails(t *testing.T) {
	c, mem, fsys := twoTopics(t, true)
	queuePair(t, c)
	full := true
	fsys.SetPlan(faultfs.Plan{Hook: func(op faultfs.Op) error {
		if op.Kind == faultfs.Close && strings.Contains(op.Name, "a-0") {
			full = false
		}
		if full && op.Kind == faultfs.Write && filepath.Base(op.Name) == wal.JournalFile {
			return syscall.ENOSPC
		}
		return nil
	}})
	if c.Close(t.Context()) == nil {
		t.Error("Close has not reported the full disk")
	}
	wantPrefix(t, mem.KillClone())
}

// TestClose_GivesUpBeforeFlush ends the context of Close before the queued appends are flushed. The journal's goroutine
// must not flush those that remain when the first log has been abandoned.
func TestClose_GivesUpBeforeFlush(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, mem, fsys := twoTopics(t, false)
		fsys.SetPlan(faultfs.Plan{Hook: func(op faultfs.Op) error {
			if op.Kind == faultfs.Close && strings.Contains(op.Name, "a-0") {
				time.Sleep(time.Second)
			}
			return nil
		}})
		queuePair(t, c)
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if c.Close(ctx) == nil {
			t.Error("Close has not reported the end of its context")
		}
		mustClose(t, c) // This waits for the first call.
		wantPrefix(t, mem.KillClone())
	})
}

// TestClose_DeletionInDoubt closes a store in which the manifest cannot record the deletion of a. The topic comes back.
func TestClose_DeletionInDoubt(t *testing.T) {
	c, mem, fsys := twoTopics(t, true)
	queuePair(t, c)
	fsys.SetPlan(faultfs.FailFrom(0, nil, faultfs.Rename))
	if c.DeleteTopic(t.Context(), "a") == nil || !c.InDoubt() || c.Close(t.Context()) == nil {
		t.Fatal("the deletion is not in doubt")
	}
	wantPrefix(t, mem.KillClone())
}

// TestRepair_RunNotSynced repairs b after a sync of the journal has failed, and loses power at every sync.
func TestRepair_RunNotSynced(t *testing.T) {
	c, mem, fsys := twoTopics(t, true)
	mustAppend(t, c, at("b", 0), numbers(100)...)
	if err := c.emptyJournal(t.Context()); err != nil {
		t.Fatal(err)
	}
	queuePair(t, c)
	fsys.SetPlan(onJournal(faultfs.Sync, nil))
	if c.Sync(t.Context()) == nil {
		t.Fatal("the journal has not failed")
	}
	mem = mem.KillClone()
	flip(t, mem, "b-0/00000000000000000000.log", 70)
	var images []*vfs.Mem
	var mu sync.Mutex // The logs are closed in parallel.
	mustRepair(t, faultfs.New(mem, faultfs.Plan{Hook: func(op faultfs.Op) error {
		mu.Lock()
		defer mu.Unlock()
		if op.Kind == faultfs.Sync {
			images = append(images, mem.CrashClone(vfs.CrashOptions{}))
		}
		return nil
	}}), true)
	for _, image := range images {
		mustRepair(t, image, true)
		wantPrefix(t, image)
	}
}

// writtenOver returns what a killed process left, with "ours" with fsync durability and with os durability
// in memory only, and then another program, which wrote "other" at the same place as the
// first.
func writtenOver(t *testing.T) *vfs.Mem {
	t.Helper()
	mem := newMem(t)
	o := on(mem)
	o.Direct, o.MemoryBytes, o.JournalBytes, o.TailBytes = false, 1<<20, wal.JournalBytesMin, 256<<10
	c := mustOpen(t, o)
	mustCreate(t, c, "a", TopicConfig{})
	mustCreate(t, c, "b", TopicConfig{Durability: log.DurabilityOS})
	mustAppend(t, c, at("a", 0), "ours")
	mustAppend(t, c, at("b", 0), "ours")
	killed := mem.KillClone()
	f, err := killed.OpenFile(dataDir+"/a-0/00000000000000000000.log", os.O_RDWR, 0)
	if err == nil {
		other := record("other")
		other.Stamp(0, 0)
		_, err = f.WriteAt(other, 0)
		err = errors.Join(err, f.Sync(), f.Close(), killed.Remove(dataDir+"/"+datadir.LockFile))
	}
	if err != nil {
		t.Fatal(err)
	}
	return killed
}

func kept(t *testing.T, mem *vfs.Mem) (names []string) {
	t.Helper()
	for name := range tree(t, mem, dataDir) {
		if strings.HasSuffix(name, datadir.KeptSuffix) {
			names = append(names, strings.SplitN(filepath.Base(name), ".", 3)[1])
		}
	}
	slices.Sort(names)
	return names
}

// If another program wrote over something, opening fails and changes nothing. With
// AcceptForeign the other program's records stay, and journal and mapped file are kept under
// other names.
func TestAcceptForeign(t *testing.T) {
	mem := writtenOver(t)
	before := tree(t, mem, dataDir)
	_, err := Open(on(mem))
	if e, ok := errors.AsType[*storage.ForeignWriterError](err); !ok || e.Offset != 0 {
		t.Fatalf("opens: %v, want a foreign writer at offset 0", err)
	}
	sameTree(t, tree(t, mem, dataDir), before)

	o := on(mem)
	o.AcceptForeign = true
	var reported []string
	o.Events = func(e Event) {
		if e.Kind == storage.EventSetAside {
			reported = append(reported, filepath.Base(e.File))
		}
	}
	c := mustOpen(t, o)
	if got := values(t, c, at("a", 0)); !slices.Equal(got, []string{"other"}) {
		t.Errorf("a has %q, want what the other program wrote", got)
	}
	if got := values(t, c, at("b", 0)); len(got) != 0 {
		t.Errorf("b has %q: the tail is not set aside as a whole", got)
	}
	if got := kept(t, mem); !slices.Equal(got, []string{"journal", "tail"}) || len(reported) != 2 {
		t.Errorf("kept are %v, reported %v", got, reported)
	}
	mustAppend(t, c, at("a", 0), "more")
	mustClose(t, c)
	again := mustOpen(t, on(mem))
	if got := again.Lost(); !slices.Equal(got, []string{"a", "b"}) { // no transaction was ended yet
		t.Errorf("lost is something of %v", got)
	}
	if err := again.ForgetLost(t.Context()); err != nil || len(again.Lost()) > 0 {
		t.Errorf("lost is something of %v, %v", again.Lost(), err)
	}
	if got := values(t, again, at("a", 0)); !slices.Equal(got, []string{"other", "more"}) {
		t.Errorf("then a has %q", got)
	}
	if got := kept(t, mem); len(got) != 2 {
		t.Errorf("a clean close removes what is kept: %v", got)
	}
}

// TestAcceptForeign_FailedOperation lets each operation fail once. The next opening sets the
// remaining files aside too, and nothing is lost.
func TestAcceptForeign_FailedOperation(t *testing.T) {
	sample.Slow(t)
	origin := writtenOver(t)
	for n := 0; ; n++ {
		mem := origin.KillClone()
		reached := false
		fault := faultfs.Fault{Effect: faultfs.Fail, Err: errors.New("injected"), Match: func(op faultfs.Op) bool {
			reached = reached || op.N == n
			return op.N == n && op.Kind != faultfs.Open && op.Kind != faultfs.Stat
		}}
		o := on(faultfs.New(mem, faultfs.Plan{Faults: []faultfs.Fault{fault}}))
		o.AcceptForeign = true
		c, err := Open(o)
		if err == nil {
			_ = c.Close(t.Context()) // may be what fails
			if !reached {
				return
			}
		}
		left := mem.KillClone()
		if _, err := left.Stat(dataDir + "/" + datadir.LockFile); err == nil {
			if err := left.Remove(dataDir + "/" + datadir.LockFile); err != nil {
				t.Fatal(err)
			}
		}
		o = on(left)
		o.AcceptForeign = true
		c, err = Open(o)
		if err != nil {
			t.Fatalf("operation %d failed, and then it does not open: %v", n, err)
		}
		if got := values(t, c, at("a", 0)); !slices.Equal(got, []string{"other"}) {
			t.Errorf("operation %d failed: a has %q", n, got)
		}
		if got := kept(t, left); !slices.Equal(got, []string{"journal", "tail"}) {
			t.Errorf("operation %d failed: kept are %v", n, got)
		}
		mustClose(t, c)
	}
}

// TestRescue_TwoGoroutines: while the maintenance loop frees the journal, a change of topics
// may have to free it too. One of them writes everything that partitions cannot write into
// their segments to the rescue file.
func TestRescue_TwoGoroutines(t *testing.T) {
	if *direct {
		t.Skip("there is no journal")
	}
	for range 10 {
		mem := newMem(t)
		fsys := faultfs.New(mem, faultfs.Plan{})
		c := mustOpen(t, on(fsys))
		mustCreate(t, c, "a", TopicConfig{Partitions: 8})
		for i := range int32(8) {
			mustAppend(t, c, at("a", i), "1", "2", "3")
		}
		fsys.SetPlan(faultfs.Plan{
			Faults: []faultfs.Fault{{Kinds: []faultfs.Kind{faultfs.Write}, Forever: true, Match: func(op faultfs.Op) bool { return strings.Contains(op.Name, "/a-") }}},
			Hook: func(op faultfs.Op) error {
				if strings.Contains(op.Name, wal.RescueFile) {
					time.Sleep(time.Millisecond) // time for the other goroutine
				}
				return nil
			},
		})
		j := c.journal()
		var all sync.WaitGroup
		for range 3 {
			all.Go(func() {
				j.CloseHalf()
				if err := c.space.free(t.Context()); err != nil {
					t.Error(err)
				}
			})
		}
		all.Wait()
		again := mustOpen(t, on(mem.KillClone()))
		for i := range int32(8) {
			if got := values(t, again, at("a", i)); !slices.Equal(got, []string{"1", "2", "3"}) {
				t.Fatalf("a-%d holds %v", i, got)
			}
		}
	}
}
