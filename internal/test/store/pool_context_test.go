package store

import (
	"context"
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
