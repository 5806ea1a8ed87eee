package upkeep

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/vfs"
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

// tightRig is a rig whose cleaner runs every second, and whose writes of replacements are counted.
type tightRig struct {
	*rig
	copied atomic.Int64 // writes
}

// spaceHider is a file system that does not show its free space.
type spaceHider struct{ vfs.FS }

func newTightRig(t *testing.T, c oncelog.TopicConfig, hidesSpace bool) *tightRig {
	r := &tightRig{}
	count := func(op faultfs.Op) error {
		if op.Kind == faultfs.Write && strings.HasSuffix(op.Name, ".log.cleaned") {
			r.copied.Add(1)
		}
		return nil
	}
	r.rig = newRig(t, c, func(r *rig) {
		direct(r)
		r.options.Compaction.Interval = time.Second
		r.options.FS = faultfs.New(r.mem, faultfs.Plan{Hook: count})
		if hidesSpace {
			r.options.FS = spaceHider{r.options.FS}
		}
	})
	return r
}

// writeLarge appends n records of 100 kB with so many different keys.
func (r *tightRig) writeLarge(n, keys int) {
	value := strings.Repeat("x", 100_000)
	for i := range n {
		r.write(plain, fmt.Sprint(i%keys, "=", value))
	}
}

// leaveRoom ends the active segment, and limits the disk so that a copy may take about so many bytes.
func (r *tightRig) leaveRoom(bytes int64) {
	r.roll()
	r.write(plain, "next=1")
	r.restart()
	r.mem.SetCapacity((r.mem.Used() + bytes) * 16 / 15) // a sixteenth is left to appends
}

func (r *tightRig) deleteBelow(offset int64) {
	r.t.Helper()
	_, err := r.log().DeleteRecords(r.t.Context(), offset)
	must(r.t, err)
}

// storedBytes returns the size of all segments.
func (r *tightRig) storedBytes() int64 { return r.Metrics().Bytes }

func TestCompact_WaitsForSpace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTightRig(t, oncelog.TopicConfig{}, false)
		r.writeLarge(40, 30)
		r.leaveRoom(2 << 20)
		time.Sleep(200 * time.Second)
		s := r.status()
		if !errors.Is(s.Err, oncelog.ErrNoSpace) || !strings.Contains(s.Err.Error(), "waiting for space") {
			t.Errorf("the status is %+v, want a wait for space", s)
		}
		if writes, events := r.copied.Load(), r.reported(oncelog.EventCompactionFailed); writes > 0 || len(events) != 1 {
			t.Errorf("%d writes of a copy that cannot fit, and the events %v; want none, and one event", writes, events)
		}
		r.mem.SetCapacity(1 << 40)
		time.Sleep(2 * time.Second)
		r.expect(newest(r.committed, true))
		if stopped := r.Metrics().CompactionsStopped; stopped > 0 {
			t.Errorf("%d compactions are still stopped", stopped)
		}
	})
}

// The disk has less space than the segments take, but enough for what stays of them.
func TestCompact_ResultFits(t *testing.T) {
	for name, c := range map[string]struct {
		segments, keys int
		hidesSpace     bool
	}{
		"one segment":           {1, 5, false},
		"unknown free space":    {1, 5, true},
		"one segment at a time": {4, 15, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newTightRig(t, oncelog.TopicConfig{}, c.hidesSpace)
				value := strings.Repeat("x", 100_000)
				for s := range c.segments {
					r.roll()
					r.write(transactional, "in a transaction=1")
					for i := range 40 {
						r.write(plain, fmt.Sprint(s, "-", i%c.keys, "=", value))
					}
					r.end(transactional, true)
				}
				slices.SortFunc(r.committed, func(a, b record) int { return int(a.offset - b.offset) })
				r.leaveRoom(2 << 20)
				time.Sleep(2 * time.Second)
				r.expect(newest(r.committed, true))
				if events := r.reported(oncelog.EventCompactionFailed); len(events) > 0 {
					t.Errorf("the cleaner reported %v", events)
				}
			})
		})
	}
}

func TestErase_WaitsForSpace(t *testing.T) {
	for _, hidesSpace := range []bool{false, true} {
		t.Run(fmt.Sprint("hidesSpace=", hidesSpace), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newTightRig(t, oncelog.TopicConfig{Cleanup: oncelog.CleanupDelete}, hidesSpace)
				r.writeLarge(40, 40)
				r.leaveRoom(2 << 20)
				before := r.storedBytes()
				r.deleteBelow(1)
				time.Sleep(10 * time.Second)
				if hidesSpace { // Only an attempt can show that the copy does not fit.
					r.copied.Store(0)
				}
				time.Sleep(10 * time.Minute)
				events := r.reported(oncelog.EventMaintenanceFailed)
				if len(events) != 1 || !errors.Is(events[0].Err, oncelog.ErrNoSpace) || !strings.Contains(events[0].Err.Error(), "waiting for space") {
					t.Errorf("the events are %v, want one about the wait for space", events)
				}
				if writes, waiting := r.copied.Load(), r.Metrics().ErasuresWaiting; writes > 0 || waiting != 1 {
					t.Errorf("%d writes of a copy that cannot fit, and %d erasures wait; want 0 and 1", writes, waiting)
				}
				r.mem.SetCapacity(1 << 40)
				time.Sleep(40 * time.Second)
				if after, waiting := r.storedBytes(), r.Metrics().ErasuresWaiting; after > before-100_000 || waiting > 0 {
					t.Errorf("with space, the segments went from %d to %d bytes, and %d erasures wait", before, after, waiting)
				}
				r.expect(r.committed[1:])
			})
		})
	}
}

// A further deletion makes the copy small enough.
func TestErase_RestFits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTightRig(t, oncelog.TopicConfig{Cleanup: oncelog.CleanupDelete}, false)
		r.writeLarge(40, 40)
		r.leaveRoom(2 << 20)
		r.deleteBelow(1)
		time.Sleep(time.Minute)
		r.deleteBelow(25)
		time.Sleep(15 * time.Second)
		if after, waiting := r.storedBytes(), r.Metrics().ErasuresWaiting; after > 1_600_000 || waiting > 0 {
			t.Errorf("the segments have %d bytes, and %d erasures wait", after, waiting)
		}
		r.expect(r.committed[25:])
	})
}
