package catalog

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
	"github.com/oncelog/oncelog/log"
)

// fillFailing appends to a partition whose segment files cannot be written, until the write
// buffer is full and the partition fails. It returns the acknowledged values.
func fillFailing(t *testing.T, c *Catalog, tp topic.Partition) (acknowledged []string) {
	t.Helper()
	for i := range 10_000 {
		v := fmt.Sprintf("%d %s", i, strings.Repeat("x", 4000))
		_, err := appendTo(c, tp, record(v))
		if errors.Is(err, log.ErrLatched) {
			return acknowledged
		}
		if err != nil {
			t.Fatal(err)
		}
		acknowledged = append(acknowledged, v)
	}
	t.Fatal("the partition has not failed")
	return nil
}

// TestAppend_BesideFailedPartitions makes several partitions fail with a full write buffer.
// The others still take appends. Readers of a failed one get its records or the reason why
// not, and no acknowledged record is lost.
func TestAppend_BesideFailedPartitions(t *testing.T) {
	if *direct {
		t.Skip("there is no write buffer")
	}
	for _, segmentBytes := range []int64{1 << 20, 32 << 10} {
		t.Run(fmt.Sprint(segmentBytes), func(t *testing.T) {
			mem := newMem(t)
			fsys := faultfs.New(mem, faultfs.Plan{})
			o := on(fsys)
			o.MemoryBytes, o.SegmentBytes, o.JournalBytes = 256<<10, segmentBytes, 1<<20
			c := mustOpen(t, o)
			mustCreate(t, c, "failing", TopicConfig{Partitions: 3})
			mustCreate(t, c, "healthy", TopicConfig{})
			fsys.SetPlan(faultfs.Plan{Faults: []faultfs.Fault{{Kinds: []faultfs.Kind{faultfs.Write}, Forever: true, Err: syscall.EIO,
				Match: func(op faultfs.Op) bool { return strings.Contains(op.Name, "/failing-") }}}})

			ctx, cancel := context.WithTimeout(t.Context(), time.Minute) // only a hang takes that long
			defer cancel()
			healthy, err := c.Partition(at("healthy", 0))
			if err != nil {
				t.Fatal(err)
			}
			want := map[topic.Partition][]string{}
			for i := range int32(3) {
				failing := at("failing", i)
				want[failing] = fillFailing(t, c, failing)
				for range 100 { // more than the write buffer holds
					v := strings.Repeat("y", 4000)
					if _, err := healthy.Append(ctx, record(v), log.AppendOptions{}); err != nil {
						t.Fatalf("append beside %s, which has failed: %v", failing, err)
					}
					want[at("healthy", 0)] = append(want[at("healthy", 0)], v)
				}
				all := readFailed(t, c, failing, want[failing])
				if i == 0 && segmentBytes > o.MemoryBytes && all { // it failed with a full write buffer
					t.Errorf("all of %s can be read: its write buffer was not released", failing)
				}
			}

			if !exists(mem, wal.RescueFile) { // half of the journal was freed meanwhile
				t.Error("there is no rescue file")
			}
			killed := mem.KillClone()
			if err := killed.Remove(dataDir + "/" + datadir.LockFile); err != nil {
				t.Fatal(err)
			}
			fsys.SetPlan(faultfs.Plan{})
			for i := range int32(3) {
				if err := c.Reopen(ctx, at("failing", i)); err != nil {
					t.Fatal(err)
				}
			}
			hasAll(t, c, want)
			mustClose(t, c)
			hasAll(t, mustOpen(t, on(killed)), want)
		})
	}
}

// readFailed reads a partition that has failed. Readers get its records in order, and the
// failure for those that are neither in the write buffer nor in the segments. It reports
// whether all can be read.
func readFailed(t *testing.T, c *Catalog, tp topic.Partition, want []string) (all bool) {
	t.Helper()
	l, err := c.Partition(tp)
	if err != nil {
		t.Fatal(err)
	}
	for i, w := range want {
		f, err := l.Read(int64(i), log.ReadOptions{BytesMax: 1})
		if errors.Is(err, log.ErrLatched) && errors.Is(err, syscall.EIO) {
			return false
		}
		if err != nil {
			t.Fatalf("read of record %d of %s: %v", i, tp, err)
		}
		for b := range f.Batches() {
			var records batch.Records
			if records.Reset(b); !records.Next() || string(records.Record().Value) != w {
				t.Errorf("record %d of %s is another one", i, tp)
			}
		}
		f.Close()
	}
	return true
}

// hasAll compares the records of partitions with the acknowledged ones. A partition may have
// one more, whose append failed.
func hasAll(t *testing.T, c *Catalog, want map[topic.Partition][]string) {
	t.Helper()
	for tp, acknowledged := range want {
		got := values(t, c, tp)
		if len(got) > len(acknowledged)+1 || !slices.Equal(got[:min(len(got), len(acknowledged))], acknowledged) {
			t.Errorf("%s has %d records, acknowledged were %d", tp, len(got), len(acknowledged))
		}
	}
}
