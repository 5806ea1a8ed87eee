package store

import (
	"bytes"
	"context"
	"errors"
	"strings"
	"syscall"
	"testing"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/store/grouprecord"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// withBatches returns a store whose topic t has some batches of 20 kB in each partition.
func withBatches(t *testing.T, o oncelog.Options, partitions, batches int) *starved {
	o.Manual = true
	if !o.Direct {
		o.JournalBytes = 128 << 10
	}
	s := &starved{t: t, o: o, mem: vfs.NewMem()}
	s.disk = faultfs.New(s.mem, faultfs.Plan{})
	check(s.open(t.Context()))
	check(s.CreateTopic(t.Context(), "t", oncelog.TopicConfig{Partitions: partitions}))
	for i := range partitions * batches {
		check(s.append(t.Context(), oncelog.TopicPartition{Topic: "t", Index: int32(i % partitions)}, 20_000))
	}
	return s
}

// leave continues on a copy of the disk as it is now, without a store.
func (s *starved) leave() {
	s.mem = s.mem.KillClone()
	check(s.Close(s.t.Context()))
	s.Store, s.disk = nil, faultfs.New(s.mem, faultfs.Plan{})
}

// Release 0.6.0 could spend its reserve on derived files, and another program can take the space of a stopped store.
func TestFullDisk_StartRemovesDerivedFiles(t *testing.T) {
	s := withBatches(t, oncelog.Options{}, 40, 2)
	check(s.Close(t.Context()))
	s.Store = nil
	s.mem.SetCapacity(s.mem.Used())
	check(s.open(t.Context()))
	check(s.DeleteTopic(t.Context(), "t"))
	check(s.Close(t.Context()))
}

// Another program has filled the disk, and takes every block that the store frees when it stops.
func TestFullDisk_StopKeepsReserveFromOtherProgram(t *testing.T) {
	sample.Slow(t)
	for _, o := range []oncelog.Options{{}, {Direct: true}, {Durability: oncelog.DurabilityOS}} {
		s := withBatches(t, o, 3, 2)
		check(s.CreateTopic(t.Context(), "other", oncelog.TopicConfig{}))
		for restart := range 4 {
			s.mem.SetCapacity(s.mem.Used())
			check(s.Close(t.Context()))
			s.Store = nil
			s.mem.SetCapacity(s.mem.Used())
			if _, err := s.mem.Stat("data/oncelog.reserve.tmp"); err != nil {
				t.Fatalf("stop %d with Direct %t has not kept the reserve: %v", restart, o.Direct, err)
			}
			check(s.open(t.Context()))
		}
		s.mem.SetCapacity(s.mem.Used())
		check(s.DeleteTopic(t.Context(), "t"))
		check(s.Close(t.Context()))
	}
}

// restartOnTakenDisk stops the store, and starts it again after another program has taken the space of its journal.
func (s *starved) restartOnTakenDisk() {
	s.mem.SetCapacity(s.mem.Used())
	check(s.Close(s.t.Context()))
	s.Store = nil
	s.mem.SetCapacity(s.mem.Used())
	check(s.open(s.t.Context()))
}

// publishMember stores a record of the members of a classic group, as a rebalance does.
func (s *starved) publishMember(ctx context.Context) error {
	key := grouprecord.AppendKey(nil, grouprecord.TypeClassic, "g")
	at, err := owner.Inside(s.Groups()).PublishRecords(ctx, "g", []storage.GroupRecord{{Key: key, Value: make([]byte, 500)}})
	if err != nil {
		return err
	}
	return errors.Join(s.Await(ctx, []oncelog.Position{at}, oncelog.DurabilityDefault)...)
}

// Groups go on rebalancing on a full disk, but however often they do, they leave the space for deleting a topic.
func TestFullDisk_RebalancesLeaveHalfOfTheReserve(t *testing.T) {
	for _, o := range []oncelog.Options{{}, {Durability: oncelog.DurabilityOS}} {
		s := withBatches(t, o, 3, 2)
		check(s.publishMember(t.Context()))
		s.leave()
		check(s.open(t.Context()))
		s.mem.SetCapacity(s.mem.Used())
		rebalances := 0
		var err error
		for err == nil && rebalances < 1000 {
			err = s.publishMember(t.Context())
			rebalances++
		}
		if !errors.Is(err, oncelog.ErrNoSpace) || rebalances < 20 {
			t.Fatalf("with %v, rebalance %d has returned %v, want ErrNoSpace after at least 20", o.Durability, rebalances, err)
		}
		for range 1000 { // A checkpoint may release the second half, and these must not take it.
			_ = s.publishMember(t.Context())
		}
		check(s.DeleteTopic(t.Context(), "t"))
		check(s.Close(t.Context()))
	}
}

// Writers keep trying to start a journal that cannot fit, while another program takes every block that is freed.
func TestFullDisk_MissingJournalLeavesHalfOfTheReserve(t *testing.T) {
	reports := 0
	count := func(e oncelog.Event) {
		if e.Kind == oncelog.EventNoSpace && e.Partition == partition(0) {
			reports++
		}
	}
	s := withBatches(t, oncelog.Options{Events: count}, 3, 2)
	check(s.publishMember(t.Context()))
	check(s.transact(t.Context()))
	s.restartOnTakenDisk()
	for range 5 {
		for _, err := range []error{s.append(t.Context(), partition(0), 1), s.append(t.Context(), partition(0), 1)} {
			if !errors.Is(err, oncelog.ErrNoSpace) {
				t.Fatalf("an append has returned %v, want ErrNoSpace", err)
			}
		}
		for _, write := range []func(context.Context) error{s.publishMember, s.transact} {
			if err := write(t.Context()); !errors.Is(err, oncelog.ErrNoSpace) {
				t.Fatalf("a write without a journal has returned %v, want ErrNoSpace", err)
			}
			s.mem.SetCapacity(s.mem.Used())
		}
	}
	if reports != 1 {
		t.Errorf("the partition has reported its full disk %d times, want once", reports)
	}
	check(s.DeleteTopic(t.Context(), "t"))
	check(s.Close(t.Context()))
}

func TestFullDisk_StartSaysHowMuchToFree(t *testing.T) {
	s := withBatches(t, oncelog.Options{}, 40, 2)
	s.leave()
	s.mem.SetCapacity(1) // No block that becomes free is available.
	err := s.open(t.Context())
	if !errors.Is(err, syscall.ENOSPC) || !strings.Contains(err.Error(), "Free at least 1 MiB") || !strings.Contains(err.Error(), "any .log file") {
		t.Fatalf("Open returns %v", err)
	}
	s.mem.SetCapacity(s.mem.Used() + 1<<20)
	check(s.open(t.Context()))
	if end := must(must(s.Find(oncelog.TopicPartition{Topic: "t", Index: 39})).Offsets()).HighWatermark; end != 2 {
		t.Errorf("the partition ends at %d, want 2", end)
	}
	check(s.DeleteTopic(t.Context(), "t"))
	check(s.Close(t.Context()))
}

// A power loss can take a page from the middle of what was not synced. The rest is larger than the reserve.
func TestFullDisk_StartSavesALargeCut(t *testing.T) {
	var cut oncelog.Event
	events := func(e oncelog.Event) {
		if e.Kind == oncelog.EventTailCut {
			cut = e
		}
	}
	s := withBatches(t, oncelog.Options{Durability: oncelog.DurabilityOS, Direct: true, Events: events}, 1, 400)
	s.leave()
	overwriteAt(t, s.mem, firstOfT, 30_000, []byte("lost page"))
	before := must(vfs.ReadFile(s.mem, firstOfT, 1<<30))
	s.mem.SetCapacity(s.mem.Used())
	check(s.open(t.Context()))
	s.leave()
	kept, saved := must(vfs.ReadFile(s.mem, firstOfT, 1<<30)), must(vfs.ReadFile(s.mem.CrashClone(vfs.CrashOptions{}), cut.File, 1<<30))
	if len(kept) > 30_000 || !bytes.Equal(append(kept, saved...), before) {
		t.Errorf("of %d bytes, the segment has %d and the copy %d, or they differ", len(before), len(kept), len(saved))
	}
}
