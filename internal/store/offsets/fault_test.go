package offsets

import (
	"errors"
	"fmt"
	"syscall"
	"testing"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
	"github.com/oncelog/oncelog/log"
)

// TestFaults fails the n-th file operation during a commit, a transactional commit and its
// end, for each n. What was acknowledged is there, also after a power loss. What failed was
// never visible, unless its outcome was unknown.
func TestFaults(t *testing.T) {
	for _, cause := range []error{syscall.EIO, syscall.ENOSPC} {
		t.Run(fmt.Sprint(cause), func(t *testing.T) {
			for n := 0; ; n++ {
				b := newBed(t, 0, log.Options{Config: log.Config{Durability: log.DurabilityFsync}})
				b.n, b.logs = 1, []*log.Log{b.openLog(0)}
				must(b.s.Commit(ctx, "g", []Commit{at(0, 1)}, log.AppendOptions{}))
				b.logs[0].Abandon()
				faulty := faultfs.New(b.fs, faultfs.Plan{})
				b.logs[0] = b.openLogOn(0, faulty)
				faulty.SetPlan(faultfs.FailNth(n, cause))
				done := b.someWork()
				if !faulty.Fired() {
					if n == 0 || done != 3 {
						t.Errorf("with %d operations %d of 3 things were done", n, done)
					}
					return
				}
				b.logs[0].Abandon()
				b.fs = b.fs.CrashClone(vfs.CrashOptions{})
				b.logs[0] = b.openLogOn(0, b.fs)
				b.recovered(done, n)
				if t.Failed() {
					return
				}
			}
		})
	}
}

// someWork does three operations until one fails, and returns how many were acknowledged.
func (b *bed) someWork() (done int) {
	l := b.logs[0]
	for i, do := range []func() error{
		func() error { return second(b.s.Commit(ctx, "g", []Commit{at(0, 2)}, log.AppendOptions{})) },
		func() error {
			guard, _, err := l.Guard(producer(1), batch.None, false)
			if err != nil {
				return err
			}
			return second(b.s.CommitTransactional(ctx, "g", producer(1), []Commit{at(0, 3)}, log.AppendOptions{Guard: guard}))
		},
		func() error {
			_, err := l.AppendMarker(ctx, batch.Marker{Producer: producer(1), Commit: true, Timestamp: at0}, log.MarkerOptions{})
			return err
		},
	} {
		if err := do(); err != nil {
			if !isFault(err) {
				b.t.Errorf("got %v, want the injected error", err)
			}
			return i
		}
		want := []int64{2, 2, 3}[i]
		got, err := b.s.Fetch(ctx, nil, "g", []topic.Partition{part(0)}, FetchOptions{})
		if isFault(err) { // it was a read that failed, which is no reason to fail again
			got, err = b.s.Fetch(ctx, nil, "g", []topic.Partition{part(0)}, FetchOptions{})
		}
		if err != nil || got[0].Offset != want {
			b.t.Errorf("after %d things got %+v, %v, want %d", i+1, got, err, want)
		}
	}
	return 3
}

func isFault(err error) bool { return errors.Is(err, syscall.EIO) || errors.Is(err, syscall.ENOSPC) }

// recovered checks the offsets after a power loss: all that were acknowledged, and perhaps
// the next one.
func (b *bed) recovered(done, n int) {
	b.t.Helper()
	b.s = b.store()
	committed, stable := b.offset("g", 0, false), b.offset("g", 0, true)
	type state struct{ committed, stable int64 }
	states := []state{{1, 1}, {2, 2}, {2, unstableNumber}, {3, 3}}
	got := state{committed, stable}
	if got != states[done] && (done == 3 || got != states[done+1]) {
		b.t.Errorf("operation %d failed with %d things done: got %+v", n, done, got)
	}
}
