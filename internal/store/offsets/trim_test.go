package offsets

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog/internal/store/grouprecord"
	"github.com/oncelog/oncelog/log"
)

// TestTrimWithinLimits: the log accepts the rewritten records as it accepted the originals,
// with long texts, in small segments, and long after their commit.
func TestTrimWithinLimits(t *testing.T) {
	for name, c := range map[string]log.Config{
		"small batches":  {BatchBytesMax: 8192},
		"small segments": {SegmentBytes: 8192},
		"old records":    {TimestampBeforeMax: time.Hour},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBed(t, 1, log.Options{Config: c})
			b.o.StateRecords = 1
			b.s = b.store()
			const n = 100
			for i := range int32(n) {
				c := at(i, int64(i))
				c.Metadata = strings.Repeat("x", DefaultMetadataBytesMax-150*int(i%2))
				b.commit(fmt.Sprint("idle", i%3), c)
			}
			b.pass(2 * time.Hour)
			for i := range int64(10 * n) {
				b.commit("busy", at(0, i))
			}
			if err := b.s.Trim(ctx); err != nil {
				t.Error(err)
			}
			if f := b.logs[0].Frontiers(); f.LogStart < n {
				t.Errorf("the log is as long as it was: %+v", f)
			}
			b.same()
			all := must(b.s.FetchAll(ctx, nil, "idle1", FetchOptions{}))
			if len(all) != n/3 || all[0].Offset != 1 || all[0].CommitMs != at0 || len(all[0].Metadata) != DefaultMetadataBytesMax-150 {
				t.Errorf("%d offsets are committed, the first %+v", len(all), all[0])
			}
		})
	}
}

// TestTrim_NegativeOffsets: they stay through pruning and a restart, and expire like others.
func TestTrim_NegativeOffsets(t *testing.T) {
	b := newBed(t, 1, log.Options{})
	b.o.StateRecords = 1
	b.o.Retention = time.Hour
	b.s = b.store()
	want := []int64{-1, -2, math.MinInt64}
	b.commit("reset", at(0, want[0]), at(1, want[1]))
	b.stage("reset", 7, at(2, want[2]))
	b.end("reset", 7, true)
	for i := range int64(100) {
		b.commit("busy", at(0, i))
	}
	if err := b.s.Trim(ctx); err != nil || b.logs[0].Frontiers().LogStart < 4 {
		t.Fatalf("the log has %+v after pruning: %v", b.logs[0].Frontiers(), err)
	}
	b.reopen(0)
	var got []int64
	for _, c := range must(b.s.FetchAll(ctx, nil, "reset", FetchOptions{})) {
		got = append(got, c.Offset)
	}
	if !slices.Equal(got, want) {
		t.Errorf("the offsets are %d, want %d", got, want)
	}
	b.pass(2 * time.Hour)
	if n := must(b.s.Expire(ctx, ExpireOptions{})); n != len(want)+1 {
		t.Errorf("%d offsets expire, want those of both groups", n)
	}
}

// TestTrim_LargeRecords: a few large records are trimmed by their bytes, whatever the size of the
// segments, and what is current stays.
func TestTrim_LargeRecords(t *testing.T) {
	for _, segmentBytes := range []int64{4 << 20, 1 << 30} {
		b := newBed(t, 1, log.Options{Config: log.Config{SegmentBytes: segmentBytes, Durability: log.DurabilityOS}})
		b.commit("idle", at(0, 7))
		record := GroupRecord{Key: grouprecord.AppendKey(nil, 3, "large"), Value: make([]byte, 900<<10)}
		for range 40 {
			must(b.s.PublishRecords(ctx, "large", []GroupRecord{record}))
		}
		must(b.s.Records(ctx, "large"))
		if err := b.s.Trim(ctx); err != nil {
			t.Fatal(err)
		}
		bytes := int64(0)
		for s := range b.logs[0].Segments() {
			bytes += s.Bytes
		}
		if bytes > 17<<20 {
			t.Errorf("with segments of %d bytes the log has %d", segmentBytes, bytes)
		}
		b.same()
		b.want("idle", 0, 7, 7)
		if records := must(b.s.Records(ctx, "large")); len(records) != 1 || len(records[0].Value) != len(record.Value) {
			t.Errorf("%d records are current, want the large one", len(records))
		}
	}
}
