package upkeep

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/test/replace"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/log"
)

// TestCompact_Model: for every codec, and with a map for all keys or for few, the log ends as its
// newest committed records, with their offsets, times and headers.
func TestCompact_Model(t *testing.T) {
	for codec := batch.CodecNone; codec <= batch.CodecZstd; codec++ {
		for _, mapBytes := range []int64{0, 1024} {
			t.Run(fmt.Sprint(codec, " map ", mapBytes), func(t *testing.T) {
				r := newRig(t, oncelog.TopicConfig{SegmentBytes: 2000, TombstoneAge: time.Second, IndexIntervalBytes: 200}, func(r *rig) {
					direct(r)
					r.codec, r.options.Compaction.MapBytes = codec, mapBytes
				})
				random := rand.New(rand.NewPCG(uint64(codec), uint64(mapBytes)))
				for range 2 {
					r.fill(random, 60, 90)
					if res := r.compact(); res.Rounds > 1 != (mapBytes > 0) || res.BytesAfter != r.Metrics().Bytes {
						t.Fatalf("%+v, and the log has %d bytes", res, r.Metrics().Bytes)
					}
					r.expect(newest(r.committed, true))
					r.restart()
				}
				r.now.Add(1000)
				r.compact()
				r.expect(newest(r.committed, false))
				must(t, r.Close(t.Context()))
				must(t, verify(t.Context(), r.mem, "d"))
			})
		}
	}
}

func TestCompact_TombstoneStaysForItsAge(t *testing.T) {
	r := newRig(t, oncelog.TopicConfig{TombstoneAge: 10 * time.Second}, direct)
	r.write(plain, "a=1", "b=1")
	r.write(plain, "a", "c=1")
	r.now.Add(50_000) // the age counts from the first cleaning
	horizon := r.now.Load() + 10_000
	r.compact()
	if b := r.batches()[1]; !b.HasDeleteHorizon() || b.BaseTimestamp() != horizon {
		t.Fatalf("%v has the base timestamp %d, want the horizon %d", b, b.BaseTimestamp(), horizon)
	}
	r.now.Add(9_999)
	r.compact()
	r.expect(newest(r.committed, true))
	r.now.Add(1)
	r.compact()
	r.expect(newest(r.committed, false))
}

func TestCompact_StepOfTheClockRemovesNoTombstone(t *testing.T) {
	r := newRig(t, oncelog.TopicConfig{}, direct)
	r.write(plain, "a=1", "a", "b=1")
	r.compact()
	r.now.Add(365 * 24 * 3600_000)
	r.compact()
	r.expect(newest(r.committed, true))
}

// shape describes batches by their offsets, number of records and kind.
func shape(batches []batch.Batch) string {
	var words []string
	for _, b := range batches {
		word := fmt.Sprintf("%d-%d:%d", b.BaseOffset(), b.LastOffset(), b.RecordCount())
		if b.IsControl() {
			word += "m"
		}
		if b.HasDeleteHorizon() {
			word += "h"
		}
		words = append(words, word)
	}
	return strings.Join(words, " ")
}

// TestCompact_Markers follows Kafka: data goes first, the next cleaning gives the marker its horizon,
// and the marker of a producer's last batch stays. Keys with the bytes of a marker's change nothing.
func TestCompact_Markers(t *testing.T) {
	r := newRig(t, oncelog.TopicConfig{TombstoneAge: time.Second}, direct)
	r.write(transactional, "a=1")
	r.end(transactional, true)
	r.roll()
	r.write(transactional, "b=aborted")
	r.roll()
	r.end(transactional, false)
	r.write(transactional, "a=2")
	r.end(transactional, true)
	r.write(plain, "a=3", "\x00\x00\x00\x00=x", "\x00\x00\x00\x01=y")
	for i, want := range []string{
		"1-1:1m 3-3:1m 4-4:0 5-5:1m 6-8:3",
		"1-1:1mh 3-3:1mh 4-4:0 5-5:1m 6-8:3",
		"1-1:1mh 3-3:1mh 4-4:0 5-5:1m 6-8:3",
		"4-4:0 5-5:1m 6-8:3",
	} {
		r.now.Add(600)
		if r.compact(); shape(r.batches()) != want {
			t.Fatalf("cleaning %d leaves %s, want %s", i, shape(r.batches()), want)
		}
		r.expect(newest(r.committed, true))
	}
}

func TestCompact_OngoingTransaction(t *testing.T) {
	r := newRig(t, oncelog.TopicConfig{}, direct)
	r.write(plain, "k=0", "k=1")
	r.write(transactional, "k=2")
	r.write(transactional+1, "k=aborted")
	r.end(transactional+1, false)
	r.write(plain, "other=1", "other=2")
	if res := r.compact(); res.To != 2 || res.RecordsRemoved != 1 || r.status().State != "transaction" {
		t.Fatalf("%+v, %+v; want one record removed below offset 2", res, r.status())
	}
	r.end(transactional, false)
	must(t, r.check(r.Store)) // the index of the part that was only copied is whole
	r.compact()
	r.expect(newest(r.committed, true))
}

func TestCompact_LastSequenceWithoutSnapshots(t *testing.T) {
	r := newRig(t, oncelog.TopicConfig{SegmentBytes: 300}, direct)
	var last batch.Batch
	for i := range 10 {
		last = r.write(1, fmt.Sprint("k=", i))
	}
	r.write(2, "k=other")
	for range 3 {
		r.compact()
	}
	if got, want := shape(r.batches()), "9-9:0 10-10:1"; got != want {
		t.Fatalf("%s, want %s", got, want)
	}
	must(t, r.Close(t.Context()))
	for _, name := range files(t, r.mem, ".snapshot") {
		must(t, r.mem.Remove(name))
	}
	r.open()
	last.Stamp(0, batch.None)
	if a, err := r.log().Append(t.Context(), last, log.AppendOptions{}); err != nil || !a.Duplicate {
		t.Fatalf("the last batch again: %+v, %v", a, err)
	}
}

func TestCompact_WholeBatchesAndSegmentsStayAsTheyAre(t *testing.T) {
	r := newRig(t, oncelog.TopicConfig{}, direct)
	r.codec = batch.CodecGzip
	whole := r.write(plain, "a=1", "b=1")
	r.write(plain, "c=1", "c=2")
	if res := r.compact(); res.RecordsRemoved != 1 || !bytes.Equal(r.batches()[0], whole) {
		t.Fatalf("%+v; the first batch is %v", res, r.batches()[0])
	}
	if res := r.compact(); res.Rounds != 1 || res.BytesWritten != 0 {
		t.Fatalf("a clean log was written again: %+v", res)
	}
}

// TestCompact_LargeBatch has more keys than the map, and more bytes than the buffers that are kept.
func TestCompact_LargeBatch(t *testing.T) {
	sample.Slow(t)
	for _, codec := range []batch.Codec{batch.CodecNone, batch.CodecLZ4, batch.CodecZstd} {
		r := newRig(t, oncelog.TopicConfig{}, func(r *rig) { direct(r); r.codec, r.options.Compaction.MapBytes = codec, 1024 })
		records := []string{"large=" + strings.Repeat("x", 9<<20), "deleted"}
		for i := range 70 {
			records = append(records, fmt.Sprint(i%50, "=", i))
		}
		r.write(plain, records...)
		if res := r.compact(); res.Rounds != 2 {
			t.Fatalf("%+v, want two rounds", res)
		}
		if got, err := read(t.Context(), r.Store, oncelog.ReadCommitted); err != nil || !slices.Equal(got, newest(r.committed, true)) {
			t.Fatalf("%v: %d records, %v", codec, len(got), err)
		}
	}
}

func TestCompact_OffsetsJump(t *testing.T) {
	r := newRig(t, oncelog.TopicConfig{}, direct)
	first := r.write(plain, "a=1", "b=1")
	for _, offset := range []int64{5, 1 << 32} { // as a leader's cleaner left them
		first.Stamp(offset, 0)
		r.append(first)
	}
	r.committed[0].offset, r.committed[1].offset = 1<<32, 1<<32+1
	r.write(plain, "b=2")
	r.compact()
	r.compact()
	r.restart()
	r.expect(newest(r.committed, true))
}

// TestCompact_PolicyChanges: records without a key from before go, and gaps stay readable afterwards.
func TestCompact_PolicyChanges(t *testing.T) {
	r := newRig(t, oncelog.TopicConfig{Cleanup: oncelog.CleanupDelete}, nil)
	var b batch.Builder
	b.Reset(nil, batch.BuilderOptions{Producer: batch.NoProducer, BaseSequence: batch.None})
	b.Add(r.now.Load(), nil, []byte("no key"))
	raw, err := b.Finish()
	must(t, err)
	r.append(raw)
	r.fill(rand.New(rand.NewPCG(1, 1)), 20, 5)
	if _, err := r.Compact(t.Context(), tp, oncelog.CompactOptions{}); !errors.Is(err, oncelog.ErrNotCompacted) || r.status().State != "policy" {
		t.Fatalf("%v, %+v", err, r.status())
	}
	must(t, r.ChangeTopic(t.Context(), tp.Topic, replace.With(oncelog.TopicConfig{Cleanup: oncelog.CleanupCompact | oncelog.CleanupDelete})))
	r.compact()
	must(t, r.ChangeTopic(t.Context(), tp.Topic, replace.With(oncelog.TopicConfig{Cleanup: oncelog.CleanupDelete})))
	r.expect(newest(r.committed, true))
	must(t, r.Snapshot(t.Context(), "copy"))
	must(t, verify(t.Context(), r.mem, "copy"))
	r.restart()
	r.expect(newest(r.committed, true))
}

func TestCompact_DryRun(t *testing.T) {
	r := newRig(t, oncelog.TopicConfig{SegmentBytes: 1000}, direct)
	r.fill(rand.New(rand.NewPCG(2, 2)), 40, 10)
	o := r.options
	o.ReadOnly = true
	readOnly, err := oncelog.Open("d", o)
	must(t, err)
	defer readOnly.Close(t.Context())
	var done, total int64
	dry, err := readOnly.Compact(t.Context(), tp, oncelog.CompactOptions{DryRun: true, Active: true, Progress: func(d, t int64) { done, total = d, t }})
	must(t, err)
	if _, err := readOnly.Compact(t.Context(), tp, oncelog.CompactOptions{}); !errors.Is(err, oncelog.ErrReadOnly) {
		t.Fatal(err)
	}
	real := r.compact()
	if dry.BytesAfter != real.BytesAfter || dry.RecordsRemoved != real.RecordsRemoved || dry.BytesWritten != 0 || done != total || done != dry.BytesRead {
		t.Fatalf("dry %+v with progress %d of %d, real %+v", dry, done, total, real)
	}
}

// TestCompact_CheckpointTooHigh: a tombstone in a part that was never cleaned must not go before
// the value that it deletes.
func TestCompact_CheckpointTooHigh(t *testing.T) {
	r := newRig(t, oncelog.TopicConfig{TombstoneAge: time.Second}, direct)
	r.write(plain, "a=1")
	r.write(plain, "a")
	r.write(plain, "b=1")
	must(t, r.Close(t.Context()))
	write(t, r.mem, "d/cleaner-offset-checkpoint", "0\n1\nt 0 2\n")
	r.open()
	r.compact()
	r.now.Add(1000)
	r.compact()
	r.expect(newest(r.committed, false))
}

// TestCompact_GreatestTimestampRemoved: a batch without records keeps its timestamp, which no record has.
func TestCompact_GreatestTimestampRemoved(t *testing.T) {
	r := newRig(t, oncelog.TopicConfig{}, direct)
	r.write(1, "a=1")
	r.now.Add(-1000)
	r.write(plain, "b=1", "a=2")
	r.compact()
	if found, err := r.log().MaxTimestamp(log.ReadUncommitted); err != nil || found.Offset != 1 || found.Timestamp != r.now.Load() {
		t.Fatalf("%+v, %v; want offset 1", found, err)
	}
}

func TestCompact_AllocatesNothingForRecords(t *testing.T) {
	allocations := func(batches int) float64 {
		r := newRig(t, oncelog.TopicConfig{}, direct)
		for i := range batches {
			r.write(plain, fmt.Sprint(i, "=a"), "same=b", fmt.Sprint("gone", i))
		}
		return testing.AllocsPerRun(2, func() {
			_, err := r.Compact(t.Context(), tp, oncelog.CompactOptions{DryRun: true, Active: true})
			must(t, err)
		})
	}
	if few, many := allocations(10), allocations(1000); many > few+100 { // one for each batch would add 990
		t.Fatalf("%v allocations for 10 batches, %v for 1000", few, many)
	}
}
