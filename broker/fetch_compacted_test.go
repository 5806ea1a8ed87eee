package broker_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/broker"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/log"
)

// sparseLog is a partition that gets batches as a cleaner has left them.
type sparseLog struct {
	t       *testing.T
	store   *oncelog.Store
	log     *log.Log
	wire    *wire
	next    int64
	offsets []int64 // of the records
}

func newSparseLog(t *testing.T) *sparseLog {
	store, err := oncelog.Open(t.TempDir(), oncelog.Options{Durability: oncelog.DurabilityOS, Compaction: oncelog.CompactionOptions{Disabled: true}})
	s := &sparseLog{t: t, store: store}
	s.must(err)
	t.Cleanup(func() { s.must(store.Close(context.Background())) })
	s.must(store.CreateTopic(t.Context(), "table", oncelog.TopicConfig{Cleanup: oncelog.CleanupCompact}))
	s.log, err = owner.Inside(store).Log(oncelog.TopicPartition{Topic: "table"})
	s.must(err)
	b, err := broker.New(store, broker.Options{})
	s.must(err)
	t.Cleanup(func() { stop(t, b) })
	s.wire = dial(t, b)
	return s
}

func (s *sparseLog) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// add appends a batch of so many offsets, of which the first ones have records.
func (s *sparseLog) add(offsets, records, valueBytes int, o batch.BuilderOptions) {
	var builder batch.Builder
	o.BaseOffset = s.next
	builder.Reset(nil, o)
	for i := range max(records, 1) {
		builder.Add(1000, fmt.Append(nil, s.next+int64(i)), []byte(strings.Repeat("v", valueBytes)))
	}
	raw, err := builder.Finish()
	s.must(err)
	var b kmsg.RecordBatch
	s.must(b.ReadFrom(raw))
	if b.LastOffsetDelta = int32(offsets - 1); records == 0 {
		b.Attributes, b.NumRecords, b.Records, b.Length = b.Attributes&^7, 0, nil, batch.HeaderSize-batch.OverheadSize
	}
	b.CRC = int32(batch.CRC(b.AppendTo(nil)))
	_, err = s.log.AppendReplica(s.t.Context(), b.AppendTo(nil), log.ReplicaOptions{})
	s.must(err)
	for i := range int64(records) {
		s.offsets = append(s.offsets, s.next+i)
	}
	s.next += int64(offsets)
}

// beginTransaction appends a batch of a transaction that stays ongoing.
func (s *sparseLog) beginTransaction() {
	s.add(1, 1, 1, batch.BuilderOptions{Producer: batch.Producer{ID: 7}, Transactional: true})
}

// fetchAnswer is what a Fetch of one partition returns.
type fetchAnswer struct {
	offsets []int64 // of the records from the requested offset on
	counts  []int32 // of the records in each batch
	next    int64   // after the last batch; the requested offset if there is none
}

func (s *sparseLog) fetch(version int16, isolation int8, offset int64, bytesMax int32, wait time.Duration) fetchAnswer {
	s.t.Helper()
	req := fetchRequest("table", offset, wait)
	req.Version, req.IsolationLevel, req.Topics[0].Partitions[0].PartitionMaxBytes = version, isolation, bytesMax
	s.wire.request(1, req)
	_, body := s.wire.response()
	resp := &kmsg.FetchResponse{Version: version}
	if resp.IsFlexible() {
		body = body[1:]
	}
	s.must(resp.ReadFrom(body))
	p, a := resp.Topics[0].Partitions[0], fetchAnswer{next: offset}
	if p.ErrorCode != 0 {
		s.t.Fatalf("a Fetch at offset %d gets the error code %d", offset, p.ErrorCode)
	}
	var records batch.Records
	defer records.Close()
	for raw := p.RecordBatches; len(raw) > 0; {
		b, err := batch.Parse(raw)
		s.must(err)
		s.must(b.Check())
		for records.Reset(b); records.Next(); {
			if at := records.Record().Offset; at >= offset {
				a.offsets = append(a.offsets, at)
			}
		}
		s.must(records.Err())
		a.counts, a.next, raw = append(a.counts, b.RecordCount()), b.NextOffset(), raw[len(b):]
	}
	return a
}

// TestFetch_CompactedLog reads at every offset of random logs with gaps, thinned batches and batches
// without records. No record is skipped, and each kind of client gets to the end.
func TestFetch_CompactedLog(t *testing.T) {
	sample.Slow(t)
	for seed := range uint64(4) {
		s, random := newSparseLog(t), rand.New(rand.NewPCG(seed, 0))
		for range 30 {
			o, offsets := batch.Plain, 1+random.IntN(3)
			o.Codec = []batch.Codec{batch.CodecNone, batch.CodecSnappy}[random.IntN(2)]
			s.next += int64(random.IntN(2))
			if s.add(offsets, random.IntN(2)*(1+random.IntN(offsets)), 1+random.IntN(2)*3000, o); random.IntN(4) == 0 {
				s.must(s.log.Roll())
			}
		}
		s.next += int64(seed % 2)
		end, records := s.next, s.offsets
		s.beginTransaction()
		for offset := range end {
			first, _ := slices.BinarySearch(records, offset)
			for _, version := range []int16{4, 11, 12} {
				for _, bytesMax := range []int32{1, 200, 1 << 20} {
					a := s.fetch(version, 1, offset, bytesMax, 0)
					if err := a.check(records[first:], offset, end, version < 12); err != nil {
						t.Fatalf("seed %d, version %d, offset %d, %d bytes: %v: %+v", seed, version, offset, bytesMax, err, a)
					}
				}
			}
		}
	}
}

// check compares an answer with the records from its offset to the end.
func (a fetchAnswer) check(left []int64, offset, end int64, byRecords bool) error {
	n, _ := slices.BinarySearch(left, a.next)
	switch {
	case !slices.Equal(a.offsets, left[:n]):
		return fmt.Errorf("want the records %v", left[:n])
	case a.next <= offset || a.next > end:
		return fmt.Errorf("want a batch that leads towards %d", end)
	case len(left) > 0 && slices.Max(a.counts) == 0, len(left) > 0 && byRecords && n == 0:
		return fmt.Errorf("want the record %d", left[0])
	case byRecords && slices.Contains(a.counts[:len(a.counts)-1], 0):
		return fmt.Errorf("want records in the first %d batches", len(a.counts)-1)
	}
	return nil
}

// TestFetch_MappedBatchesWithoutRecords: an answer that is large enough to be read in place loses them too.
func TestFetch_MappedBatchesWithoutRecords(t *testing.T) {
	s := newSparseLog(t)
	for range 3 {
		s.add(1, 1, 200_000, batch.Plain)
		s.add(1, 0, 0, batch.Plain)
		s.add(1, 0, 0, batch.Plain)
	}
	s.must(s.log.Roll())
	s.must(s.store.Sync(t.Context()))
	for version, want := range map[int16][]int32{10: {1, 1, 1, 0}, 12: {1, 0, 0, 1, 0, 0, 1, 0, 0}} {
		if a := s.fetch(version, 0, 0, 1<<20, 0); !slices.Equal(a.counts, want) || !slices.Equal(a.offsets, s.offsets) || a.next != s.next {
			t.Errorf("version %d: %+v, want batches with %v records", version, a, want)
		}
	}
}

// TestFetch_NoRecordBeforeTheEnd: kafka-go must get the last batch only after its wait, and
// kafka-python 2.0 must not get it. Newer clients get it at once.
func TestFetch_NoRecordBeforeTheEnd(t *testing.T) {
	const wait = 50 * time.Millisecond
	s := newSparseLog(t)
	s.add(1, 1, 1, batch.Plain)
	s.add(2, 0, 0, batch.Plain)
	began := time.Now()
	if a := s.fetch(10, 0, 1, 1<<20, wait); a.next != 3 || time.Since(began) <= wait {
		t.Errorf("version 10: %+v after %v, want the offset 3 after %v", a, time.Since(began), wait)
	}
	if a := s.fetch(4, 0, 1, 1<<20, wait); len(a.counts) > 0 {
		t.Errorf("version 4: %+v, want no batch", a)
	}
	s.next += 5
	s.beginTransaction()
	for _, offset := range []int64{1, 3} {
		if a := s.fetch(12, 1, offset, 1<<20, time.Hour); a.next <= offset {
			t.Errorf("version 12 at offset %d: %+v, want a batch", offset, a)
		}
	}
}

// TestReader_GapBeforeOngoingTransaction: the position of a Reader reaches the last stable offset.
func TestReader_GapBeforeOngoingTransaction(t *testing.T) {
	s := newSparseLog(t)
	s.add(1, 1, 1, batch.Plain)
	s.next += 5
	s.beginTransaction()
	r, err := s.store.NewReader(oncelog.ReaderOptions{Topic: "table", Isolation: oncelog.ReadCommitted})
	s.must(err)
	defer r.Close()
	for _, err := range r.Records(t.Context()) {
		s.must(err)
	}
	if position, _ := r.Position(oncelog.TopicPartition{Topic: "table"}); position != 6 {
		t.Errorf("the position is %d, want 6", position)
	}
}
