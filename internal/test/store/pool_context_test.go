package store

import (
	"context"
	"runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog"
)

// TestRunPool_EndedContext: a handler that leaves its work when its context ends commits nothing, in whichever way
// it tries to. A timeout costs the job an attempt, and a stop does not.
func TestRunPool_EndedContext(t *testing.T) {
	for _, way := range []string{"returns nil", "commits", "commits another", "prepares another"} {
		for _, stops := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) {
				b, bg := newPoolBed(t, oncelog.Options{}, "a"), context.Background()
				other := newProducer(t, b.Store, oncelog.ProducerOptions{TransactionalID: "other", TwoPhase: true})
				check(other.Resolve(bg, ""))
				o := oncelog.PoolOptions{Workers: 1, JobTimeout: 2200 * time.Millisecond, DrainTimeout: -1}
				duration, next := 2700*time.Millisecond, 2
				if stops {
					duration, next = 1200*time.Millisecond, 1
				}
				b.runFor(duration, o, func(ctx context.Context, job *oncelog.Delivery, tx *oncelog.Txn) error {
					half := func(_ context.Context, tx *oncelog.Txn) error {
						check(tx.Accept(ctx, job))
						must(tx.Send(ctx, "out", oncelog.Message{Value: []byte("half")}))
						<-ctx.Done()
						switch way {
						case "commits":
							_ = tx.Commit(bg)
						case "prepares another":
							_, _ = tx.Prepare(bg)
						}
						return nil
					}
					if way == "returns nil" || way == "commits" {
						return half(ctx, tx)
					}
					_ = other.Transact(bg, half)
					return nil
				})
				b.runFor(5*time.Second, o, copyJob)
				b.wantCounts("a", 1, next)
				wantOutput(t, b.Store, "a")
				if !stops {
					b.wantLogged("JobTimeout of 2.2s")
				}
			})
		}
	}
}

// TestTransact_EndedContext: nothing is committed after the context has ended, wherever the transaction's work is by
// then. A prepared transaction is the exception, because a database may have committed it.
func TestTransact_EndedContext(t *testing.T) {
	for _, work := range []string{"none", "sent", "stored", "prepared"} {
		b := newPoolBed(t, oncelog.Options{}, "a")
		p := newProducer(t, b.Store, oncelog.ProducerOptions{TransactionalID: "id", TwoPhase: true, Linger: time.Hour})
		check(p.Resolve(t.Context(), ""))
		ctx, cancel := context.WithCancel(t.Context())
		err := p.Transact(ctx, func(ctx context.Context, tx *oncelog.Txn) error {
			defer cancel()
			if work != "none" {
				must(tx.Send(ctx, "out", oncelog.Message{Value: []byte(work)}))
			}
			switch work {
			case "stored":
				check(p.Flush(ctx))
			case "prepared":
				must(tx.Prepare(ctx))
			}
			return nil
		})
		check(p.Transact(t.Context(), func(context.Context, *oncelog.Txn) error { return nil }))
		if work == "prepared" {
			wantOutput(t, b.Store, work)
			continue
		}
		wantIs(t, err, context.Canceled)
		wantOutput(t, b.Store)
	}
}

// TestRunPool_StuckHandler: a handler that ignores its timeout costs its job the attempts, and the only worker goes on.
// What the handlers do when they wake up has no effect.
func TestRunPool_StuckHandler(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, woken := newPoolBed(t, oncelog.Options{}, "hangs", "good"), make(chan struct{})
		o := oncelog.PoolOptions{Workers: 1, JobTimeout: time.Second, Backoff: func(int) time.Duration { return 0 }}
		stop := b.start(o, func(ctx context.Context, job *oncelog.Delivery, tx *oncelog.Txn) error {
			if err := copyJob(ctx, job, tx); err != nil || string(job.Value) != "hangs" {
				return err
			}
			<-woken
			if job.Count == 1 {
				runtime.Goexit()
			}
			if err := tx.Commit(t.Context()); err == nil {
				t.Error("a stuck handler has committed")
			}
			return nil
		})
		time.Sleep(20 * time.Second)
		wantOutput(t, b.Store, "good")
		b.wantDead("hangs")
		b.wantLogged("a handler is stuck", "stuck=5 limit=10")
		b.wantStatus(oncelog.QueueStatus{StuckHandlers: 5})
		close(woken)
		mustAppend(t, b.Store, partition(0), "later")
		time.Sleep(time.Second)
		b.wantStatus(oncelog.QueueStatus{})
		wantIs(t, stop(), nil)
		wantOutput(t, b.Store, "good", "later")
		b.wantCounts("hangs", 1, 2, 3, 4, 5)
	})
}

// TestRunPool_TooManyStuckHandlers: a pool whose handlers all hang returns an error, and the jobs are kept.
func TestRunPool_TooManyStuckHandlers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		jobs := jobNames(100)
		b, woken := newPoolBed(t, oncelog.Options{}, jobs...), make(chan struct{})
		defer close(woken)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		var calls atomic.Int64
		o := oncelog.PoolOptions{Queue: oncelog.QueueOptions{Group: "g", Topic: "t", DeliveryLimit: 100}, Workers: 2, JobTimeout: time.Second}
		o.Backoff = func(int) time.Duration { return time.Second }
		err := b.RunPool(ctx, o, func(context.Context, *oncelog.Delivery, *oncelog.Txn) error {
			calls.Add(1)
			<-woken
			return nil
		})
		wantIs(t, err, oncelog.ErrHandlersStuck)
		if n := calls.Load(); n <= 20 || n > 23 || ctx.Err() != nil {
			t.Errorf("%d handlers hang, and the context has the error %v", n, ctx.Err())
		}
		b.runFor(20*time.Second, oncelog.PoolOptions{}, copyJob)
		wantOutput(t, b.Store, jobs...)
	})
}

// TestRunPool_HandlerCancels: a context that the handler itself cancels is no clean stop, so the attempt counts.
func TestRunPool_HandlerCancels(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newPoolBed(t, oncelog.Options{}, "a")
		other := newProducer(t, b.Store, oncelog.ProducerOptions{TransactionalID: "other"})
		o := oncelog.PoolOptions{Queue: oncelog.QueueOptions{DeliveryLimit: 2}, Workers: 1}
		b.runFor(10*time.Second, o, func(ctx context.Context, job *oncelog.Delivery, _ *oncelog.Txn) error {
			time.Sleep(time.Second)
			ctx, cancel := context.WithCancel(ctx)
			defer cancel()
			return other.Transact(ctx, func(ctx context.Context, tx *oncelog.Txn) error {
				check(tx.Accept(ctx, job))
				cancel()
				return ctx.Err()
			})
		})
		b.wantCounts("a", 1, 2)
		b.wantDead("a")
	})
}
