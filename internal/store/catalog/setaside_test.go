package catalog

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
	"github.com/oncelog/oncelog/log"
)

// writtenOver returns what a killed process left, with "ours" at level fsync and at level os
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
