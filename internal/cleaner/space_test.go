package cleaner_test

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// TestCompact_SlowFreeing cleans segments that a device takes long to free. Room for one of them is
// enough, and their space is back when Compact returns.
func TestCompact_SlowFreeing(t *testing.T) {
	const segments = 3
	for _, room := range []int64{11 << 20, 1 << 30} {
		var faults *faultfs.FS
		r := newRig(t, oncelog.TopicConfig{SegmentBytes: 10 << 20}, func(r *rig) {
			direct(r)
			faults = faultfs.New(r.mem, faultfs.Plan{})
			r.options.FS, r.options.Manual = faults, false
		})
		value := strings.Repeat("x", 500_000)
		for s := range segments {
			r.write(plain, "same=1")
			for i := range 18 {
				r.write(plain, fmt.Sprint(s, "-", i, "=", value))
			}
			r.write(plain, "same=2")
			r.roll()
		}
		r.write(plain, "next=1")
		r.restart()
		r.mem.SetCapacity((r.mem.Used() + room) * 16 / 15) // a sixteenth is left to appends
		var freed atomic.Int32
		faults.SetPlan(faultfs.Plan{Hook: func(op faultfs.Op) error {
			if op.Kind == faultfs.Close && strings.HasSuffix(op.Name, ".log") {
				time.Sleep(50 * time.Millisecond)
				freed.Add(1)
			}
			return nil
		}})
		res, err := r.Compact(t.Context(), tp, oncelog.CompactOptions{})
		if err != nil || res.RecordsRemoved != 2*segments-1 || freed.Load() < segments {
			t.Errorf("with %d bytes of room: %d records removed, %d segments freed: %v", room, res.RecordsRemoved, freed.Load(), err)
		}
	}
}
