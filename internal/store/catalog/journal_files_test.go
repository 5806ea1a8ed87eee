package catalog

import (
	"errors"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/oncelog/oncelog/internal/vfs/faultfs"
	"github.com/oncelog/oncelog/log"
)

// TestFreeJournal_NoDescriptorLeft checks that half of the journal stays as it is if there is
// no descriptor for the checkpoints that free it, and is freed once there is one.
func TestFreeJournal_NoDescriptorLeft(t *testing.T) {
	if *direct {
		t.Skip("there is no journal")
	}
	mem := newMem(t)
	fsys := faultfs.New(mem, faultfs.Plan{})
	c := mustOpen(t, on(fsys))
	mustCreate(t, c, "a", TopicConfig{Partitions: 2})
	for first := range 12 {
		mustAppend(t, c, at("a", 0), "1", "2", "3")
		mustAppend(t, c, at("a", 1), "1", "2", "3")
		fsys.SetPlan(faultfs.FailFrom(first, syscall.EMFILE, faultfs.Open, faultfs.SyncDir))
		j := c.journal()
		j.CloseHalf()
		if err := c.space.free(t.Context()); err != nil && !errors.Is(err, syscall.EMFILE) || first == 0 && err == nil {
			t.Errorf("without a descriptor from operation %d on: %v", first, err)
		}
		fsys.SetPlan(faultfs.Plan{})
		if err := errors.Join(j.Err(), c.space.free(t.Context())); err != nil {
			t.Fatalf("with descriptors again, after operation %d: %v", first, err)
		}
	}
	mustAppend(t, c, at("a", 0), "last")
	mustClose(t, c)
	if got := len(values(t, mustOpen(t, on(mem)), at("a", 0))); got != 12*3+1 {
		t.Errorf("%d records, want %d", got, 12*3+1)
	}
}

// TestLargeBatch_NoDescriptorLeft refuses a large batch because the name of its segment cannot be synced. A small
// batch then takes its place, and must be there after a crash.
func TestLargeBatch_NoDescriptorLeft(t *testing.T) {
	if *direct {
		t.Skip("there is no journal")
	}
	mem := newMem(t)
	fsys := faultfs.New(mem, faultfs.Plan{})
	o := on(fsys)
	o.SegmentBytes, o.Manual = 1<<20, true
	c, tp := mustOpen(t, o), at("a", 0)
	mustCreate(t, c, "a", TopicConfig{Partitions: 1})
	mustAppend(t, c, tp, "first")
	l, err := c.Partition(tp)
	if err != nil {
		t.Fatal(err)
	}
	if err := l.Roll(); err != nil {
		t.Fatal(err)
	}
	fsys.SetPlan(faultfs.FailFrom(0, syscall.EMFILE, faultfs.SyncDir))
	if _, err := appendTo(c, tp, record(strings.Repeat("x", 300<<10))); !errors.Is(err, syscall.EMFILE) || errors.Is(err, log.ErrOutcomeUnknown) {
		t.Fatalf("got %v, want a refusal for lack of a descriptor", err)
	}
	fsys.SetPlan(faultfs.Plan{})
	mustAppend(t, c, tp, "second")
	if got := values(t, mustOpen(t, on(mem.KillClone())), tp); !slices.Equal(got, []string{"first", "second"}) {
		t.Errorf("after the crash the log has %.10q", got)
	}
}
