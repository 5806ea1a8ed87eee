package upkeep

import (
	"encoding/binary"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/index"
	"github.com/oncelog/oncelog/internal/vfs"
)

// storedSegment is a segment as its files have it.
type storedSegment struct {
	path    string // without the extension
	base    int64
	batches []batch.Batch
	at      map[int64]batch.Batch // by position
}

func (r *rig) read(path string) []byte {
	r.t.Helper()
	b, err := vfs.ReadFile(r.mem, path, math.MaxInt32)
	must(r.t, err)
	return b
}

// segments returns the segments of a closed store.
func (r *rig) segments() (all []storedSegment) {
	r.t.Helper()
	for _, name := range files(r.t, r.mem, ".log") {
		s := storedSegment{path: strings.TrimSuffix(name, ".log"), at: map[int64]batch.Batch{}}
		_, err := fmt.Sscanf(name, "d/t-0/%d.log", &s.base)
		must(r.t, err)
		for content, pos := r.read(name), 0; pos < len(content); {
			b, err := batch.Parse(content[pos:])
			must(r.t, err)
			s.batches = append(s.batches, b)
			s.at[int64(pos)] = b
			pos += len(b)
		}
		all = append(all, s)
	}
	return all
}

// greatestTime returns the greatest timestamp of the records of a batch, or -1.
func greatestTime(t *testing.T, b batch.Batch) int64 {
	var records batch.Records
	defer records.Close()
	greatest := int64(batch.None)
	for records.Reset(b); records.Next(); {
		greatest = max(greatest, records.Record().Timestamp)
	}
	must(t, records.Err())
	return greatest
}

// wantKafkaIndexes stops the store, checks its indexes by the rules of Kafka's DumpLogSegments, and starts it again.
// It returns the number of batches that have a timestamp but no records.
func (r *rig) wantKafkaIndexes(when string) (emptied int) {
	t := r.t
	t.Helper()
	must(t, r.Close(t.Context()))
	defer r.open()
	for _, s := range r.segments() {
		offsets, err := index.ViewOffset(s.base, r.read(s.path+".index"))
		must(t, err)
		for i := range offsets.Len() {
			if e := offsets.At(i); s.at[e.Pos] == nil || s.at[e.Pos].LastOffset() != e.Offset {
				t.Errorf("%s: %s.index has %+v, where no batch ends at that offset", when, s.path, e)
			}
		}
		times, err := index.ViewTime(s.base, r.read(s.path+".timeindex"))
		must(t, err)
		must(t, times.Check())
		for i := range times.Len() {
			e := times.At(i)
			n := slices.IndexFunc(s.batches, func(b batch.Batch) bool { return b.LastOffset() == e.Offset })
			if n < 0 || greatestTime(t, s.batches[n]) != e.Timestamp {
				t.Errorf("%s: %s.timeindex has %+v, and no batch that ends there has such a record", when, s.path, e)
			}
		}
		for _, b := range s.batches {
			if b.RecordCount() == 0 && b.MaxTimestamp() >= 0 {
				emptied++
			}
		}
	}
	must(t, verify(t.Context(), r.mem, "d")) // It also compares the transaction index with the markers.
	return emptied
}

// wantSearches compares searches by time with a scan of the records.
func (r *rig) wantSearches() {
	r.t.Helper()
	var all []batch.Record
	var records batch.Records
	defer records.Close()
	for _, b := range r.batches() {
		for records.Reset(b); records.Next(); {
			if e := records.Record(); e.Offset >= r.log().Frontiers().LogStart {
				all = append(all, batch.Record{Offset: e.Offset, Timestamp: e.Timestamp})
			}
		}
	}
	times := []int64{math.MinInt64, 0}
	for _, e := range all {
		times = append(times, e.Timestamp)
	}
	for _, ms := range times {
		want := int64(-1)
		if i := slices.IndexFunc(all, func(e batch.Record) bool { return e.Timestamp >= ms }); i >= 0 {
			want = all[i].Offset
		}
		if got, err := r.log().OffsetForTime(ms, oncelog.ReadUncommitted); err != nil || got.Offset != want {
			r.t.Fatalf("the search for %d finds %+v, %v; want offset %d", ms, got, err, want)
		}
	}
}

func manual(r *rig) { r.options.Manual = true }

// emptiedRigs make stores whose batches have lost their records, and kept their timestamps.
var emptiedRigs = map[string]func(t *testing.T) *rig{
	"erasure": func(t *testing.T) *rig {
		r := newRig(t, oncelog.TopicConfig{Cleanup: oncelog.CleanupDelete}, manual)
		random := rand.New(rand.NewPCG(1, 2))
		for range 60 {
			r.now.Add(random.Int64N(300) - 100)
			r.fill(random, 3, 1000)
		}
		r.now.Add(1000) // The erased half of this batch has the greatest timestamp.
		end := r.write(3, "a=1", "b=2").LastOffset()
		r.now.Add(-500)
		r.fill(random, 60, 1000)
		r.roll()
		_, err := r.log().DeleteRecords(t.Context(), end)
		must(t, err)
		r.Work(t.Context())
		return r
	},
	"compaction": func(t *testing.T) *rig {
		r := newRig(t, oncelog.TopicConfig{}, direct)
		for producer := range int64(90) { // The header of the last batch of each producer stays.
			r.now.Add(10)
			r.write(producer, "a=1")
		}
		r.now.Add(-500)
		r.write(plain, "a=2")
		r.compact()
		return r
	},
}

// TestIndexes_EmptiedBatches: Kafka's tools accept the indexes, however they are written.
func TestIndexes_EmptiedBatches(t *testing.T) {
	for name, open := range emptiedRigs {
		t.Run(name, func(t *testing.T) {
			r := open(t)
			if emptied := r.wantKafkaIndexes("after the rewrite"); emptied < 90 {
				t.Fatalf("only %d batches have lost their records", emptied)
			}
			r.wantSearches()
			if events := r.reported(oncelog.EventIndexRebuilt); len(events) > 0 {
				t.Errorf("valid indexes are rebuilt: %v", events)
			}

			must(t, r.Close(t.Context()))
			stored := r.segments()
			for _, name := range files(t, r.mem, ".timeindex") {
				must(t, r.mem.Remove(name))
			}
			r.open()
			r.wantSearches()
			r.wantKafkaIndexes("after a rebuild")

			follower := newRig(t, oncelog.TopicConfig{}, direct)
			for _, s := range stored {
				for _, b := range s.batches {
					follower.append(b)
				}
			}
			follower.wantKafkaIndexes("in a follower")
			must(t, follower.Close(t.Context()))
			must(t, follower.mem.Remove(stored[0].path+".index"))
			must(t, follower.mem.Remove(stored[0].path+".timeindex"))
			follower.open()
			follower.wantKafkaIndexes("after recovery")
		})
	}
}

// TestIndexes_EntriesOfEmptiedBatches: the time indexes of Kafka and of release 0.9.0 stay valid.
func TestIndexes_EntriesOfEmptiedBatches(t *testing.T) {
	for name, open := range emptiedRigs {
		t.Run(name, func(t *testing.T) {
			r := open(t)
			must(t, r.Close(t.Context()))
			s := r.segments()[0]
			times := index.NewTime(s.base)
			for _, b := range s.batches {
				_, err := times.MaybeAppend(index.TimeEntry{Timestamp: b.MaxTimestamp(), Offset: b.LastOffset()})
				must(t, err)
			}
			f, err := r.mem.OpenFile(s.path+".timeindex", os.O_RDWR|os.O_TRUNC, 0o644)
			must(t, err)
			_, err = f.WriteAt(times.AppendTo(nil, 0), 0)
			must(t, err)
			must(t, f.Close())
			must(t, verify(t.Context(), r.mem, "d"))
			r.open()
			r.wantSearches()
			if events := r.reported(oncelog.EventIndexRebuilt); len(events) > 0 {
				t.Errorf("valid indexes are rebuilt: %v", events)
			}
		})
	}
}

// produceAt appends a batch as a client does, with records "key=value" or "key" that are 1 ms apart.
func (r *rig) produceAt(ms int64, records ...string) {
	r.t.Helper()
	var w batch.Builder
	w.Reset(nil, batch.Plain)
	for i, text := range records {
		e := record{offset: r.log().Frontiers().LogEnd + int64(i), time: ms + int64(i)}
		var value []byte
		if e.key, e.value, _ = strings.Cut(text, "="); e.value != "" {
			value = []byte(e.value)
		}
		w.Add(int64(i), []byte(e.key), value)
		r.committed = append(r.committed, e)
	}
	b, err := w.Finish()
	must(r.t, err)
	const posBaseTimestamp, posCRC = 27, 17
	binary.BigEndian.PutUint64(b[posBaseTimestamp:], uint64(ms)) // A Builder refuses times before 1970.
	binary.BigEndian.PutUint32(b[posCRC:], batch.CRC(b))
	_, err = r.Append(r.t.Context(), tp, b, oncelog.AppendOptions{})
	must(r.t, err)
}

// TestTimestamps_Before1970: the records keep their times, and count as having none for ages and indexes.
func TestTimestamps_Before1970(t *testing.T) {
	c := oncelog.TopicConfig{Cleanup: oncelog.CleanupCompact | oncelog.CleanupDelete, RetentionAge: time.Hour, SegmentAge: time.Minute}
	r := newRig(t, c, manual)
	r.produceAt(-9_000_000, "erased=1", "a=1", "b=1", "c=1")
	r.produceAt(math.MinInt64+2*r.now.Load(), "b=2", "c")
	r.produceAt(-5000, "d=1", "d=2")
	if segments := files(t, r.mem, ".log"); len(segments) != 1 {
		t.Errorf("the old times have rolled the log into %v", segments)
	}
	r.mem = r.mem.CrashClone(vfs.CrashOptions{})
	must(t, r.Close(t.Context()))
	r.options.FS = r.mem
	r.open()
	r.expect(r.committed)

	r.compact()
	r.expect(newest(r.committed, true))
	_, err := r.log().DeleteRecords(t.Context(), 1)
	must(t, err)
	r.Work(t.Context())
	if first := r.batches()[0]; first.RecordCount() != 1 {
		t.Errorf("%v has more than the record with the key a", first)
	}
	r.produceAt(r.now.Load(), "e=1")
	r.wantKafkaIndexes("after compaction and erasure")
	for _, b := range r.batches() {
		if b.MaxTimestamp() != greatestTime(t, b) {
			t.Errorf("%v has the greatest timestamp %d, want %d", b, b.MaxTimestamp(), greatestTime(t, b))
		}
	}
	r.wantSearches()
	if n, err := r.log().Retain(t.Context()); n > 0 || err != nil {
		t.Errorf("retention removes %d segments that were just written: %v", n, err)
	}
	r.expect(newest(r.committed, true)[1:])
}

// TestTimestamps_SearchPassesIndex: a search for a time before 1970 skips nothing because of the time index.
func TestTimestamps_SearchPassesIndex(t *testing.T) {
	r := newRig(t, oncelog.TopicConfig{}, manual)
	large := "a=" + strings.Repeat("x", 5000) // Each batch gets an entry.
	for _, ms := range []int64{-9000, 1000, -5000, 2000, 3000} {
		r.produceAt(ms, large)
	}
	r.wantSearches()
}
