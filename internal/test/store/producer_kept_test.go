package store

import (
	"context"
	"errors"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/test/replace"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// fragileStore is a store with two partitions, which flushes only when it is asked to.
type fragileStore struct {
	*oncelog.Store
	mem  *oncelog.MemFS
	disk *faultfs.FS
}

func newFragileStore(t *testing.T, level oncelog.Durability) fragileStore {
	mem := oncelog.NewMemFS()
	disk := faultfs.New(mem, faultfs.Plan{})
	return fragileStore{newStore(t, 2, oncelog.Options{FS: disk, Direct: true, Manual: true, Durability: level}), mem, disk}
}

// dropPages makes the first sync of partition 0 fail and lose all its records.
func (s fragileStore) dropPages(t *testing.T) {
	t.Helper()
	const segment = "data/t-0/00000000000000000000.log"
	isSegment := func(op faultfs.Op) bool { return op.Name == segment }
	s.disk.SetPlan(faultfs.Plan{Faults: []faultfs.Fault{{Kinds: []faultfs.Kind{faultfs.Sync}, Match: isSegment}}})
	if err := s.Sync(t.Context()); !errors.Is(err, oncelog.ErrLatched) {
		t.Fatalf("Sync: %v", err)
	}
	f := must(s.mem.OpenFile(segment, os.O_RDWR, 0))
	succeed(t, f.Truncate(0))
	succeed(t, f.Close())
}

func wantStoredValues(t *testing.T, s *oncelog.Store, want ...string) {
	t.Helper()
	if got := valuesOf(t, s, oncelog.ReadUncommitted); !slices.Equal(got, want) {
		t.Errorf("the topic has %.20q, want %.20q", got, want)
	}
}

// Each of these ways stores the dropped records once and in their order, also after a second failure.
func TestProducer_AppendsDroppedBatchesAgain(t *testing.T) {
	for _, way := range []string{"Flush", "Close", "Wait", "timer", "Store.Close"} {
		t.Run(way, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx := t.Context()
				s := newFragileStore(t, oncelog.DurabilityFsync)
				p := newProducer(t, s.Store, oncelog.ProducerOptions{Linger: -1})
				var acks []oncelog.Ack
				for _, value := range []string{"a", "b", "c"} {
					acks = append(acks, must(p.SendTo(ctx, partition(0), message("", value))))
					s.dropPages(t)
					succeed(t, s.Reopen(ctx, partition(0)))
				}
				mustAppend(t, s.Store, partition(0), "other")
				switch way {
				case "Flush":
					succeed(t, p.Flush(ctx))
				case "Close":
					succeed(t, p.Close(ctx))
				case "Wait":
					must(acks[2].Wait(ctx))
				case "timer":
					time.Sleep(time.Second)
					succeed(t, s.Sync(ctx))
				case "Store.Close":
					succeed(t, s.Close(ctx))
					s.Store = must(oncelog.Open("data", oncelog.Options{FS: s.mem, ReadOnly: true}))
					defer s.Close(ctx)
				}
				wantStoredValues(t, s.Store, "other", "a", "b", "c")
				for i, ack := range acks {
					if offset := must(ack.Wait(ctx)); offset != int64(i+1) {
						t.Errorf("record %d has the offset %d", i, offset)
					}
				}
			})
		})
	}
}

func TestProducer_StoresBatchThatNoLongerFits(t *testing.T) {
	for name, config := range map[string]oncelog.TopicConfig{
		"size":    {BatchBytesMax: 1000},
		"segment": {SegmentBytes: 1000},
		"key":     {Cleanup: oncelog.CleanupCompact},
		"past":    {TimestampBeforeMax: time.Minute},
		"future":  {TimestampAfterMax: time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			for _, o := range []oncelog.Options{{}, {Direct: true}, {Durability: oncelog.DurabilityOS}} {
				ctx := t.Context()
				mem := oncelog.NewMemFS()
				o.FS = mem
				o.Manual = true
				if !o.Direct {
					o.MemoryBytes, o.JournalBytes, o.TailBytes = 4<<20, 4<<20, 1<<20
				}
				s := newStore(t, 1, o)
				mustAppend(t, s, partition(0), "first")
				p := newProducer(t, s, oncelog.ProducerOptions{Linger: time.Hour, BatchBytes: 1 << 20, Durability: oncelog.DurabilityFsync})
				large := strings.Repeat("x", 100_000)
				for _, shift := range []time.Duration{-time.Hour, time.Hour} {
					must(p.Send(ctx, "t", oncelog.Message{Value: []byte(large), Timestamp: time.Now().Add(shift)}))
				}
				succeed(t, s.ChangeTopic(ctx, "t", replace.With(config)))
				must(p.Send(ctx, "t", message("key", "last")))
				succeed(t, p.Flush(ctx))
				wantStoredValues(t, s, "first", large, large, "last")

				o.FS = mem.CrashClone(oncelog.CrashOptions{})
				recovered := must(oncelog.Open("data", o))
				wantStoredValues(t, recovered, "first", large, large, "last")
				succeed(t, recovered.Close(ctx))
			}
		})
	}
}

// Only real files are mapped, and only large reads use the mapping.
func TestProducer_BatchLargerThanMappedSegment(t *testing.T) {
	ctx := t.Context()
	s := must(oncelog.Open(t.TempDir(), oncelog.Options{Direct: true}))
	defer s.Close(ctx)
	succeed(t, s.CreateTopic(ctx, "t", oncelog.TopicConfig{}))
	mustAppend(t, s, partition(0), "first")
	p := newProducer(t, s, oncelog.ProducerOptions{Linger: time.Hour, BatchBytes: 1 << 20})
	large := strings.Repeat("x", 900_000)
	must(p.Send(ctx, "t", message("", large)))
	succeed(t, s.ChangeTopic(ctx, "t", replace.With(oncelog.TopicConfig{SegmentBytes: 1000})))
	succeed(t, p.Close(ctx))
	wantStoredValues(t, s, "first", large)
}

// The program never flushes, and neither does the topic. A partition that fails at the limit does not stop the other.
func TestProducer_LimitsKeptBytes(t *testing.T) {
	const recordsAtLimit = 64 // Each takes a buffer of 512 KiB, and the limit is 32 MiB.
	ctx := t.Context()
	s := newFragileStore(t, oncelog.DurabilityOS)
	p := newProducer(t, s.Store, oncelog.ProducerOptions{Durability: oncelog.DurabilityFsync, Linger: time.Hour})
	m := oncelog.Message{Value: make([]byte, 450<<10)}
	s.disk.SetPlan(faultfs.Plan{Faults: []faultfs.Fault{{
		Kinds: []faultfs.Kind{faultfs.Sync}, Match: func(op faultfs.Op) bool { return strings.HasSuffix(op.Name, ".log") },
	}}})
	taken := int64(0)
	_, err := p.SendTo(ctx, partition(0), m)
	for err == nil && taken <= recordsAtLimit {
		taken++
		_, err = p.SendTo(ctx, partition(0), m)
	}
	if !errors.Is(err, oncelog.ErrLatched) || errors.Is(err, oncelog.ErrOutcomeUnknown) {
		t.Fatalf("Send after %d records: %v", taken, err)
	}
	for range 3 {
		must(p.SendTo(ctx, partition(1), m))
	}
	if durable := must(owner.Inside(s.Store).Log(partition(1))).Frontiers().Durable; durable != 2 {
		t.Errorf("Send has waited for %d records at the limit, want 2", durable)
	}
	succeed(t, s.Reopen(ctx, partition(0)))
	if offset := must(must(p.SendTo(ctx, partition(0), m)).Wait(ctx)); offset != taken {
		t.Errorf("the record after %d others has the offset %d", taken, offset)
	}
}

// The context ends inside Send, before the topic has checked the record.
func TestSend_TakesNoUncheckedRecord(t *testing.T) {
	cancel := func() {}
	s := newStore(t, 1, oncelog.Options{Manual: true, Now: func() time.Time {
		cancel()
		return time.Now()
	}})
	p := newProducer(t, s, oncelog.ProducerOptions{Linger: time.Hour})
	request, hangUp := context.WithCancel(t.Context())
	cancel = hangUp
	if _, err := p.Send(request, "t", oncelog.Message{Value: make([]byte, 2<<20)}); !errors.Is(err, context.Canceled) {
		t.Errorf("Send: %v", err)
	}
	must(p.Send(t.Context(), "t", message("", "small")))
	succeed(t, p.Flush(t.Context()))
	wantStoredValues(t, s, "small")
}

// Records for a topic that still works must not end the report of a loss that the program has not caused.
func TestFlush_LossInFailedJournalStays(t *testing.T) {
	ctx := t.Context()
	disk := faultfs.New(oncelog.NewMemFS(), faultfs.Plan{})
	s := newStore(t, 1, oncelog.Options{FS: disk, Manual: true})
	succeed(t, s.CreateTopic(ctx, "os", oncelog.TopicConfig{Durability: oncelog.DurabilityOS}))
	p := newProducer(t, s, oncelog.ProducerOptions{Linger: time.Hour})
	other := newProducer(t, s, oncelog.ProducerOptions{Linger: time.Hour})
	must(other.SendAndWait(ctx, "t", message("", "first")))
	must(p.Send(ctx, "t", message("", "lost")))
	disk.SetPlan(faultfs.FailNth(0, nil, faultfs.Sync))
	if _, err := other.SendAndWait(ctx, "t", message("", "unknown")); !errors.Is(err, oncelog.ErrOutcomeUnknown) {
		t.Fatalf("SendAndWait: %v", err)
	}
	for range 2 {
		if err := p.Flush(ctx); oncelog.ClassOf(err) != oncelog.ClassFatal {
			t.Errorf("Flush: %v", err)
		}
		must(p.Send(ctx, "os", message("", "later")))
	}
}

// Kept buffers are reused, so a batch allocates only the small object to which its Acks refer.
func TestSend_OneAllocationForEachBatch(t *testing.T) {
	if sample.IsRace {
		t.Skip("the race detector allocates")
	}
	ctx := t.Context()
	s := newStore(t, 1, oncelog.Options{Manual: true, Durability: oncelog.DurabilityOS})
	p := newProducer(t, s, oncelog.ProducerOptions{Linger: -1})
	m := message("key", "value")
	if n := testing.AllocsPerRun(1000, func() { must(p.Send(ctx, "t", m)) }); n > 1 {
		t.Errorf("a batch costs %v allocations, want 1", n)
	}
}
