package log

import (
	"context"
	"math/rand/v2"
	"sync/atomic"
	"testing"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/topic"
)

// recorded implements Checkpoints for tests that read the points concurrently.
type recorded struct{ atomic.Pointer[Points] }

func (r *recorded) Record(_ context.Context, _ topic.Partition, p Points) error {
	r.Store(&p)
	return nil
}

// A log in use must be valid at any time while it appends, rolls, ends transactions, makes
// checkpoints and deletes records: for Check of the open log, and for Verify of its directory.
func TestVerify_LogInUse(t *testing.T) {
	t.Run("the log stores its points", func(t *testing.T) { verifyInUse(t, false) })
	t.Run("the caller keeps them", func(t *testing.T) { verifyInUse(t, true) })
}

func verifyInUse(t *testing.T, keepsPoints bool) {
	b := newDirectBed(t, Config{SegmentBytes: 1500, IndexIntervalBytes: 200, Delete: true})
	var points recorded
	points.Store(&Points{})
	var vo VerifyOptions
	if keepsPoints {
		b.o.host.Checkpoints = &points
		b.reopen()
		b.o.host.Clean = false
		vo.LogStart = func() int64 { return points.Load().LogStart }
	}
	done := make(chan error, 1)
	go func() {
		defer close(done)
		r := rand.New(rand.NewPCG(15, 15))
		sequences := [4]int32{}
		for i := range 3000 {
			id := int64(r.IntN(len(sequences)))
			p := batch.Producer{ID: id}
			switch n := r.IntN(5) + 1; {
			case i%50 == 49:
				if _, err := b.l.Checkpoint(context.Background()); err != nil {
					done <- err
					return
				}
			case i%120 == 119:
				if _, err := b.l.DeleteRecords(context.Background(), b.l.Frontiers().HighWatermark*2/3); err != nil {
					done <- err
					return
				}
			case r.IntN(3) == 0:
				b.mark(p, r.IntN(2) == 0)
			default:
				b.append(transactional(p, sequences[id], n))
				sequences[id] += int32(n)
			}
		}
	}()
	defer func() { <-done }() // After a failure, the writer must not outlive the test.
	looks := 0
	for live := true; live; looks++ {
		select {
		case err := <-done:
			if err != nil {
				t.Fatal(err)
			}
			live = false
		default:
		}
		o := b.o
		o.host.Points = *points.Load()
		r, err := Verify(t.Context(), o, vo)
		if err != nil || r.Damage > 0 {
			t.Fatalf("look %d from outside: %v%s", looks, err, findingsText(r))
		}
		if err := b.l.Check(t.Context()); err != nil {
			t.Fatalf("look %d from inside: %v", looks, err)
		}
	}
	t.Logf("%d looks, %d batches at the end", looks, b.l.Frontiers().LogEnd)
	if _, err := b.l.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
}
