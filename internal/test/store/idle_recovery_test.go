package store

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/partition/loghost"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
	"github.com/oncelog/oncelog/log"
)

// TestOpen_KilledIdle counts what Open after a kill and the next Close cost for partitions that
// were not used since the last clean stop, and verifies them after a power loss.
func TestOpen_KilledIdle(t *testing.T) {
	ok := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	records := []int{1, 0, 1, 50} // by partition; all but the first stay idle
	mem := vfs.NewMem()
	o := oncelog.Options{FS: mem, JournalBytes: 1 << 20}
	s := newStore(t, len(records), o)
	for i, n := range records {
		for range n {
			mustAppend(t, s, partition(i), strings.Repeat("x", 1000))
		}
	}
	ok(s.Close(t.Context()))
	s, err := oncelog.Open("data", o)
	ok(err)
	mustAppend(t, s, partition(0), "y")
	mem = mem.KillClone()
	ok(s.Close(t.Context()))

	var flushes, writes, timeWrites atomic.Int64
	o.FS = faultfs.New(mem, faultfs.Plan{Hook: func(op faultfs.Op) error {
		switch {
		case !strings.Contains(op.Name, "/t-") || strings.Contains(op.Name, "/t-0"):
		case op.Kind == faultfs.Sync || op.Kind == faultfs.SyncDir:
			flushes.Add(1)
		case op.Kind == faultfs.Write && strings.HasSuffix(op.Name, ".timeindex"):
			timeWrites.Add(1)
		case op.Kind == faultfs.Write:
			writes.Add(1)
		}
		return nil
	}})
	s, err = oncelog.Open("data", o)
	ok(err)
	if got := len(valuesOf(t, s, oncelog.ReadUncommitted)); got != 53 {
		t.Errorf("%d records", got)
	}
	ok(s.Close(t.Context()))
	// Segment and directory of three partitions, and the time index of the two with records.
	if want := int64(3*2 + 2); flushes.Load() != want || writes.Load() > 0 {
		t.Errorf("%d flushes and %d writes, want %d and none", flushes.Load(), writes.Load(), want)
	}
	// The last entry of each time index is written again, because an interrupted stop may have failed to sync it.
	if got := timeWrites.Load(); got != 2 {
		t.Errorf("%d writes to time indexes, want 2", got)
	}
	after := mem.CrashClone(vfs.CrashOptions{Rand: rand.New(rand.NewPCG(1, 1))})
	for i := range records {
		o := owner.Inside(&log.Options{FS: after, Dir: fmt.Sprint("data/t-", i), Partition: partition(i), ReadOnly: true}).
			With(loghost.Options{Clean: true, OwnOnly: true})
		if report, err := log.Verify(t.Context(), o, log.VerifyOptions{}); err != nil || report.Damage+report.Warnings > 0 {
			t.Errorf("partition %d: findings %+v, %v", i, report.Findings, err)
		}
	}
}
