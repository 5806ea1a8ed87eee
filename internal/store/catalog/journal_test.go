package catalog

import (
	"context"
	"errors"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
	"github.com/oncelog/oncelog/log"
)

// TestJournal_NoSpaceForHeader refuses the write that frees half of the journal, as a full copy-on-write
// file system does. Appends must get ErrNoSpace instead of waiting, and continue once there is space.
func TestJournal_NoSpaceForHeader(t *testing.T) {
	if *direct {
		t.Skip("there is no journal")
	}
	synctest.Test(t, func(t *testing.T) {
		mem := newMem(t)
		fsys := faultfs.New(mem, faultfs.Plan{})
		o := on(fsys)
		o.SegmentBytes = 1 << 20
		c := mustOpen(t, o)
		mustCreate(t, c, "a", TopicConfig{})
		tp, value := at("a", 0), strings.Repeat("x", 2000)
		mustAppend(t, c, tp, value)
		want := map[topic.Partition][]string{tp: {value}}
		fsys.SetPlan(faultfs.Plan{Faults: []faultfs.Fault{{Kinds: []faultfs.Kind{faultfs.Write}, Forever: true, Err: syscall.ENOSPC,
			Match: func(op faultfs.Op) bool { return strings.HasSuffix(op.Name, wal.JournalFile) && op.Pos == 0 }}}})

		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		l, err := c.Partition(tp)
		for written := int64(0); err == nil && written <= o.JournalBytes; written += int64(len(value)) {
			if _, err = l.Append(ctx, record(value), log.AppendOptions{}); err == nil {
				want[tp] = append(want[tp], value)
			}
		}
		if !errors.Is(err, log.ErrNoSpace) {
			t.Errorf("got %v, want ErrNoSpace", err)
		}

		fsys.SetPlan(faultfs.Plan{})
		time.Sleep(5 * time.Second)
		mustAppend(t, c, tp, value)
		want[tp] = append(want[tp], value)
		hasAll(t, c, want)
		mustClose(t, c)
	})
}
