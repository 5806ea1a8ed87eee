package log

import (
	"errors"
	"fmt"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// withoutDescriptor fails n operations that need a descriptor, from the first-th on.
func withoutDescriptor(first, n int) faultfs.Plan {
	var p faultfs.Plan
	for i := range n {
		p = p.And(faultfs.FailNth(first+i, syscall.EMFILE, faultfs.Open, faultfs.SyncDir))
	}
	return p
}

// TestTruncate_NoDescriptorLeft makes descriptors run out for a while, from each operation
// of a truncation on. The truncation either fails and changes nothing, or completes once a
// descriptor is free.
func TestTruncate_NoDescriptorLeft(t *testing.T) {
	sample.Slow(t)
	for _, to := range []int{0, 5, 20, 36} { // in the first segment, and in the last
		refused, waited := 0, 0
		for first, more := 0, true; more; first++ {
			synctest.Test(t, func(t *testing.T) {
				m := follower(t, small, 37)
				m.fs.SetPlan(withoutDescriptor(first, 4))
				err := m.l.Truncate(t.Context(), nextOf(m.batches[:to]))
				more = m.fs.Fired()
				m.fs.SetPlan(faultfs.Plan{})
				switch {
				case errors.Is(err, syscall.EMFILE) && m.l.Failed() == nil:
					refused++
					m.compare()
				case err != nil:
					t.Fatalf("to batch %d, without a descriptor at operation %d: %v", to, first, err)
				default:
					waited++
				}
				m.ok(m.truncate(to)) // after success this only updates the model
				m.l.AdvanceHighWatermark(m.end())
				m.compare()
				m.ok(m.replicate(9))
				m.l.AdvanceHighWatermark(m.end())
				m.compare()
				m.kill()
				m.ok(m.open())
				m.sound(false)
				m.compare()
				m.ok(m.close())
			})
			if t.Failed() {
				t.Fatalf("to batch %d, without a descriptor at operation %d", to, first)
			}
		}
		if refused == 0 || waited < 4 {
			t.Errorf("to batch %d: %d refused, %d completed", to, refused, waited)
		}
	}
}

// TestTruncate_NoDescriptorLeftWithJournal does the same for a log with a write buffer and
// a journal, whose idle files are closed to free descriptors.
func TestTruncate_NoDescriptorLeftWithJournal(t *testing.T) {
	const to, end = 11, 30
	for first, more := 0, true; more; first++ {
		t.Run(fmt.Sprint(first), func(t *testing.T) {
			b := newDirectBed(t, Config{SegmentBytes: 1000})
			faults := faultfs.New(b.fs, faultfs.Plan{})
			b.o.FS, b.o.Replicated = faults, true
			b.back()
			for range end {
				b.append(plain(1, "a value of some length"))
			}
			faults.SetPlan(withoutDescriptor(first, 4))
			err := b.l.Truncate(t.Context(), to)
			more = faults.Fired()
			faults.SetPlan(faultfs.Plan{})
			if errors.Is(err, syscall.EMFILE) && b.l.Failed() == nil {
				if f := b.l.Frontiers(); f.LogEnd != end {
					t.Errorf("refused, and the log ends at %d", f.LogEnd)
				}
				err = b.l.Truncate(t.Context(), to)
			}
			succeed(t, err)
			for range end - to {
				b.append(plain(1, "another value"))
			}
			succeed(t, b.l.Sync(t.Context()))
			b.reopen()
			if got := b.read(0, ReadOptions{Replica: true}); len(got) != end || got[end-1] != end-1 {
				t.Errorf("stored are %v", got)
			}
		})
	}
}
