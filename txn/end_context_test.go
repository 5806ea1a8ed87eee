package txn

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog/internal/partition/topic"
)

// slowFlushes are participants whose barriers take a minute, except for a number of fast ones.
type slowFlushes struct {
	*bed
	fast atomic.Int32
}

func (s *slowFlushes) Barrier(ctx context.Context, _, _ []topic.Partition) error {
	if s.fast.Add(-1) >= 0 {
		return nil
	}
	select {
	case <-time.After(time.Minute):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// The second barrier of a commit follows the decision, and the third one the markers.
func TestEnd_ContextEndsTheWaitsAfterTheDecision(t *testing.T) {
	for _, fast := range []int32{1, 2} {
		synctest.Test(t, func(t *testing.T) {
			b := newLive(t, Options{})
			b.c.Close()
			slow := &slowFlushes{bed: b}
			slow.fast.Store(100)
			c, err := Open(ctx, b.o, slow)
			if b.c = c; err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			p := b.init("x")
			b.mustSend("x", p, part("t", 0), 0, 1)
			slow.fast.Store(fast)
			brief, cancel := context.WithTimeout(ctx, time.Second)
			defer cancel()
			began := time.Now()
			_, err = c.End(brief, "x", p, EndOptions{Commit: true, TV2: true})
			if b.want(err, ErrOutcomeUnknown, "commit"); time.Since(began) != time.Second {
				t.Errorf("End returned after %v, but its context ended after a second", time.Since(began))
			}
			time.Sleep(3 * time.Minute)
			if f := b.logs[part("t", 0)].Frontiers(); b.state("x") != CompleteCommit || f.LastStable != 2 || f.LogEnd != 2 {
				t.Errorf("the transaction is %s, and its partition has %+v; want the record and one marker", b.state("x"), f)
			}
		})
	}
}
