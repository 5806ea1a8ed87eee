package store

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/log"
)

// randomDraft returns a draft that is usually the next one of a producer, and otherwise a
// duplicate, out of order or invalid.
func randomDraft(r *rand.Rand, now int64, next int32) *batch.Draft {
	d := &batch.Draft{Producer: batch.Producer{ID: 7}, BaseSequence: next}
	for range 1 + r.IntN(2) {
		value := bytes.Repeat([]byte{byte(r.Uint32())}, []int{0, 100, 100, 100, 1000, 1000, 5000}[r.IntN(7)])
		d.Records = append(d.Records, batch.DraftRecord{Timestamp: now + r.Int64N(100), Key: []byte("k"), Value: value})
	}
	one := &d.Records[r.IntN(len(d.Records))]
	oddities := []func(){
		func() { d.BuilderOptions = batch.Plain },
		func() { d.BaseSequence = max(0, next-int32(len(d.Records))) },
		func() { d.BaseSequence++ },
		func() { d.BaseOffset = 1 },
		func() { d.Control = true },
		func() { d.Transactional = true },
		func() { d.Producer.Epoch = -1 },
		func() { d.Timestamps = batch.LogAppendTime },
		func() { d.Codec = batch.CodecLZ4 },
		func() { d.Records = nil },
		func() { one.Key = nil },
		func() { one.Headers = []batch.RecordHeader{{Key: "h"}} },
		func() { one.Timestamp = []int64{-2, -1, 0, now - 5000, now + 5000, math.MaxInt64}[r.IntN(6)] },
		func() { d.Records[0].Timestamp, d.Records[len(d.Records)-1].Timestamp = -1, math.MaxInt64 },
		func() { one.Value = make([]byte, []int{270 << 10, 400 << 10}[r.IntN(2)]) },
	}
	if n := r.IntN(3 * len(oddities)); n < len(oddities) {
		oddities[n]()
	}
	return d
}

func storedBytes(t *testing.T, p *oncelog.Partition) (all []byte) {
	t.Helper()
	end, err := p.Offsets()
	succeed(t, err)
	for offset := int64(0); offset < end.LogEnd; {
		f, err := p.Read(offset, log.ReadOptions{})
		succeed(t, err)
		all, offset = append(all, f.Bytes()...), f.NextOffset()
		f.Close()
	}
	return all
}

// Partition 0 gets each batch by Append, 1 by AppendDraft, and 2 in lists by AppendAll.
func TestAppend_SameByDraftAndInLists(t *testing.T) {
	sample.Slow(t)
	for i, c := range []oncelog.TopicConfig{
		{Durability: oncelog.DurabilityOS},
		{Durability: oncelog.DurabilityFsync},
		{Durability: oncelog.DurabilityOS, Timestamps: batch.LogAppendTime},
		{Durability: oncelog.DurabilityFsync, Cleanup: oncelog.CleanupCompact, TimestampBeforeMax: time.Second, TimestampAfterMax: time.Second},
	} {
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			clock, r := newClock(time.UnixMilli(1e12)), rand.New(rand.NewPCG(3, uint64(i)))
			s := newStore(t, 1, oncelog.Options{Now: clock.Now})
			c.Partitions, c.BatchBytesMax, c.SegmentBytes = 3, 300<<10, 1<<20
			succeed(t, s.CreateTopic(t.Context(), "u", c))
			var p [3]*oncelog.Partition
			for i := range p {
				p[i], _ = s.Find(oncelog.TopicPartition{Topic: "u", Index: int32(i)})
			}
			var list, want []oncelog.Submission
			for n, next := 0, int32(0); n < 600 || len(list) > 0; n++ {
				d := randomDraft(r, clock.ms.Load(), next)
				one := oncelog.Submission{Partition: p[2].Name()}
				if one.Batch, one.Err = d.Build(nil); one.Err == nil {
					one.Appended, one.Err = p[0].Append(t.Context(), one.Batch, oncelog.AppendOptions{})
					list, want = append(list, oncelog.Submission{Partition: one.Partition, Batch: one.Batch}), append(want, one)
				}
				got, err := p[1].AppendDraft(t.Context(), d, oncelog.AppendOptions{})
				if got != one.Appended || fmt.Sprint(err) != fmt.Sprint(one.Err) {
					t.Fatalf("draft %d: %+v, %v; its batch: %+v, %v", n, got, err, one.Appended, one.Err)
				}
				if err == nil && !got.Duplicate && d.Producer.ID >= 0 {
					next += int32(len(d.Records))
				}
				if err != nil {
					_ = s.AppendAll(t.Context(), list, oncelog.AppendOptions{})
					for i, got := range list {
						if got.Appended != want[i].Appended || fmt.Sprint(got.Err) != fmt.Sprint(want[i].Err) {
							t.Fatalf("in a list: %+v, %v; alone: %+v, %v", got.Appended, got.Err, want[i].Appended, want[i].Err)
						}
					}
					list, want = nil, nil
				}
			}
			if all := storedBytes(t, p[0]); len(all) < 1<<20 || !bytes.Equal(all, storedBytes(t, p[1])) || !bytes.Equal(all, storedBytes(t, p[2])) {
				t.Errorf("the partitions differ, or %d bytes are too few", len(all))
			}
		})
	}
}

func TestAppendAll_FailureStopsItsPartitionOnly(t *testing.T) {
	s := newStore(t, 2, oncelog.Options{})
	good, bad := recordsOf(batch.Plain, "v"), recordsOf(batch.Plain, "v")
	bad[len(bad)-1]++
	var list []oncelog.Submission
	var want []error
	add := func(n int, tp oncelog.TopicPartition, b batch.Batch, err error) {
		for range n {
			list, want = append(list, oncelog.Submission{Partition: tp, Batch: b, Err: errors.New("of an earlier call")}), append(want, err)
		}
	}
	add(20, partition(0), good, nil)
	add(1, partition(0), bad, batch.ErrCorrupt)
	add(2, partition(0), good, oncelog.ErrSkipped)
	add(1, partition(2), good, oncelog.ErrUnknownPartition)
	add(1, oncelog.TopicPartition{Topic: "__consumer_offsets"}, good, oncelog.ErrUnknownPartition)
	add(40, partition(1), good, nil)
	add(1, partition(0), good, oncelog.ErrSkipped)
	add(1, partition(1), nil, batch.ErrInvalidRecord)
	if err := s.AppendAll(t.Context(), list, oncelog.AppendOptions{}); !errors.Is(err, batch.ErrCorrupt) {
		t.Errorf("the call returns %v, want the first error", err)
	}
	var ends [2]int64
	for i, got := range list {
		if !errors.Is(got.Err, want[i]) && !errors.Is(got.Err, oncelog.ErrInternalTopic) {
			t.Fatalf("batch %d: %v, want %v", i, got.Err, want[i])
		}
		if got.Err == nil {
			if got.Appended.BaseOffset != ends[got.Partition.Index] {
				t.Errorf("batch %d has offset %d", i, got.Appended.BaseOffset)
			}
			ends[got.Partition.Index]++
		}
	}
	for i, end := range ends {
		p, _ := s.Find(partition(i))
		if f, _ := p.Offsets(); f.LogEnd != end || f.Durable != end {
			t.Errorf("partition %d: %+v, want %d durable records", i, f, end)
		}
	}
}

func TestAppendAll_ExpectsTheFirstBatch(t *testing.T) {
	s := newStore(t, 2, oncelog.Options{})
	mustAppend(t, s, partition(0), "v")
	list := make([]oncelog.Submission, 40)
	for i := range list {
		list[i] = oncelog.Submission{Partition: partition(i / 30), Batch: recordsOf(batch.Plain, "v")}
	}
	o := oncelog.AppendOptions{Expect: oncelog.ExpectOffset(1)}
	succeed(t, s.AppendAll(t.Context(), list, o))
	err := s.AppendAll(t.Context(), list, o)
	if !errors.Is(err, oncelog.ErrUnexpectedEnd) || !errors.Is(list[29].Err, oncelog.ErrSkipped) || list[30].Err != nil {
		t.Errorf("again: %v, then %v and %v", err, list[29].Err, list[30].Err)
	}
}

func TestAppend_DraftsAndListsAllocateNothing(t *testing.T) {
	if sample.IsRace {
		t.Skip("the race detector allocates")
	}
	s := newStore(t, 2, oncelog.Options{Durability: oncelog.DurabilityOS})
	p, _ := s.Find(partition(0))
	b := recordsOf(batch.Plain, "v")
	if n := testing.AllocsPerRun(200, func() {
		d := batch.Draft{BuilderOptions: batch.Plain, Records: []batch.DraftRecord{{Timestamp: 1, Value: []byte("v")}}}
		_, err := p.AppendDraft(t.Context(), &d, oncelog.AppendOptions{})
		succeed(t, err)
		list := []oncelog.Submission{{Partition: partition(0), Batch: b}, {Partition: partition(1), Batch: b}, {Partition: partition(1), Batch: b}}
		succeed(t, s.AppendAll(t.Context(), list, oncelog.AppendOptions{}))
	}); n != 0 {
		t.Errorf("%g allocations", n)
	}
}

// A log takes any sequence from a producer that it does not know. After a later batch, the skipped one
// could never be stored.
func TestAppendAll_SkippedBatchIsNotOvertaken(t *testing.T) {
	s := newStore(t, 1, oncelog.Options{})
	producer, err := s.Transactions().NewProducerID(t.Context())
	succeed(t, err)
	numbered := func(sequence int32) batch.Batch {
		return recordsOf(batch.BuilderOptions{Producer: producer, BaseSequence: sequence, LeaderEpoch: batch.None}, "v")
	}
	list := []oncelog.Submission{{Partition: partition(0)}, {Partition: partition(0), Batch: numbered(0)}}
	if _ = s.AppendAll(t.Context(), list, oncelog.AppendOptions{}); !errors.Is(list[1].Err, oncelog.ErrSkipped) {
		t.Fatal(list[1].Err)
	}
	if _, err := s.Append(t.Context(), partition(0), numbered(1), oncelog.AppendOptions{}); !errors.Is(err, oncelog.ErrOutOfOrder) {
		t.Errorf("the later batch: %v", err)
	}
	list[0].Batch, list[1].Batch = numbered(0), numbered(1)
	succeed(t, s.AppendAll(t.Context(), list, oncelog.AppendOptions{}))
}
