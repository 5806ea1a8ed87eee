package store

import (
	"context"
	"errors"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
	"weak"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/txn"
)

func TestTransact_ContextEndsWithTimeout(t *testing.T) {
	writes := map[string]func(context.Context, *oncelog.Txn){
		"lingering record": func(ctx context.Context, tx *oncelog.Txn) { must(tx.Send(ctx, "t", message("", "late"))) },
		"appended record":  func(ctx context.Context, tx *oncelog.Txn) { appendIn(ctx, tx, "late") },
		"offset": func(ctx context.Context, tx *oncelog.Txn) {
			must(0, tx.SendOffsets(ctx, "g", oncelog.OffsetOf(partition(0), 0)))
		},
	}
	for name, write := range writes {
		t.Run(name, func(t *testing.T) {
			withPipelineBed(t, oncelog.Options{}, 1, nil, func(t *testing.T, b pipelineBed) {
				for _, returnsNil := range []bool{false, true} {
					began := time.Now()
					err := b.Store.Transact(t.Context(), func(ctx context.Context, tx *oncelog.Txn) error {
						write(ctx, tx)
						derived, cancel := context.WithTimeout(ctx, time.Hour)
						defer cancel()
						<-derived.Done()
						if ctx.Err() != context.DeadlineExceeded {
							t.Errorf("the context has the error %v", ctx.Err())
						}
						if returnsNil {
							return nil
						}
						return derived.Err()
					})
					if took := time.Since(began).Round(time.Second); took != time.Minute {
						t.Errorf("the function has waited for %v", took)
					}
					if oncelog.ClassOf(err) != oncelog.ClassFatal || !errors.Is(err, txn.ErrProducerFenced) || !strings.Contains(err.Error(), "timeout of 1m0s") {
						t.Errorf("Transact returns %v", err)
					}
					if errors.Is(err, context.Canceled) {
						t.Errorf("the error looks like a clean stop: %v", err)
					}
				}
				must(0, b.Store.Transact(t.Context(), sending("next", 0)))
				wantValues(t, b.Store, "next")
			})
		})
	}
}

func TestTransact_ContextLastsWithoutTimeout(t *testing.T) {
	withPipelineBed(t, oncelog.Options{}, 1, nil, func(t *testing.T, b pipelineBed) {
		type key struct{}
		parent, cancel := context.WithCancelCause(context.WithValue(t.Context(), key{}, "value"))
		var kept context.Context
		var done <-chan struct{}
		must(0, b.Store.Transact(parent, func(ctx context.Context, tx *oncelog.Txn) error {
			kept = ctx
			time.Sleep(time.Hour) // The timeout counts from the first write.
			return sending("slow", 0)(ctx, tx)
		}))
		must(0, b.Store.Transact(parent, func(ctx context.Context, tx *oncelog.Txn) error {
			done = ctx.Done()
			return nil
		}))
		_ = b.Store.Transact(parent, func(ctx context.Context, tx *oncelog.Txn) error { // This timeout is not theirs.
			must(tx.Send(ctx, "t", message("", "late")))
			time.Sleep(time.Hour)
			return nil
		})
		wantValues(t, b.Store, "slow")
		select {
		case <-done:
			t.Error("the channel is closed before that of the caller")
		default:
		}
		if kept.Err() != nil || kept.Value(key{}) != "value" {
			t.Errorf("the context has the error %v and the value %v", kept.Err(), kept.Value(key{}))
		}
		cause := errors.New("the service stops")
		cancel(cause)
		<-done
		if kept.Err() != context.Canceled || context.Cause(kept) != cause {
			t.Errorf("the context has the error %v and the cause %v", kept.Err(), context.Cause(kept))
		}
	})
}

// The context's own error is retriable, so a function that follows ClassOf would repeat its call for ever.
func TestTransact_CallsAfterTimeoutAreFatal(t *testing.T) {
	withPipelineBed(t, oncelog.Options{}, 1, nil, func(t *testing.T, b pipelineBed) {
		own := errors.New("the database has rolled back")
		err := b.Store.Transact(t.Context(), func(ctx context.Context, tx *oncelog.Txn) error {
			appendIn(ctx, tx, "late")
			derived, cancel := context.WithCancel(ctx)
			defer cancel()
			<-derived.Done()
			for _, ctx := range []context.Context{ctx, derived} {
				_, sent := tx.Send(ctx, "t", message("", "later"))
				for _, err := range []error{sent, tx.SendOffsets(ctx, "g", oncelog.OffsetOf(partition(0), 0)), tx.Commit(ctx)} {
					if oncelog.ClassOf(err) != oncelog.ClassFatal || !errors.Is(err, txn.ErrProducerFenced) {
						t.Errorf("a call returns %v", err)
					}
				}
			}
			if err := tx.Abort(ctx); oncelog.ClassOf(err) != oncelog.ClassFatal {
				t.Errorf("Abort returns %v", err)
			}
			return errors.Join(own, derived.Err())
		})
		if !errors.Is(err, own) || !errors.Is(err, txn.ErrProducerFenced) || errors.Is(err, context.Canceled) {
			t.Errorf("Transact returns %v", err)
		}
	})
}

func TestTransact_ProducerPassesContextOfCaller(t *testing.T) {
	withPipelineBed(t, oncelog.Options{}, 1, nil, func(t *testing.T, b pipelineBed) {
		p := must(b.Store.NewProducer(t.Context(), oncelog.ProducerOptions{TransactionalID: "own"}))
		must(0, p.Transact(t.Context(), func(ctx context.Context, _ *oncelog.Txn) error {
			if ctx.Done() != t.Context().Done() {
				t.Errorf("the function has the context %v", ctx)
			}
			return nil
		}))
	})
}

// pooledContext is the context of a request in a server that reuses it afterwards. All requests have the same channel.
type pooledContext struct {
	context.Context
	t          *testing.T
	done       chan struct{}
	isReleased atomic.Bool
}

func (c *pooledContext) use() {
	if c.isReleased.Load() {
		c.t.Error("the context of a request is used after its end")
	}
}

func (c *pooledContext) Done() <-chan struct{} { c.use(); return c.done }
func (c *pooledContext) Err() error            { c.use(); return nil }
func (c *pooledContext) Value(key any) any     { c.use(); return c.Context.Value(key) }

func TestTransact_LastingContextCollectsNothing(t *testing.T) {
	withPipelineBed(t, oncelog.Options{}, 1, nil, func(t *testing.T, b pipelineBed) {
		done := make(chan struct{})
		var last weak.Pointer[oncelog.Txn]
		type key struct{}
		for n := range 100 {
			pooled := &pooledContext{Context: context.WithValue(context.Background(), key{}, n), t: t, done: done}
			for _, ctx := range []context.Context{pooled, context.WithValue(t.Context(), key{}, n)} {
				must(0, b.Store.Transact(ctx, func(ctx context.Context, tx *oncelog.Txn) error {
					last = weak.Make(tx)
					derived, cancel := context.WithCancel(ctx)
					defer cancel()
					if got := derived.Value(key{}); got != n {
						t.Errorf("call %d has the value of call %v", n, got)
					}
					return derived.Err()
				}))
			}
			pooled.isReleased.Store(true)
		}
		runtime.GC()
		if last.Value() != nil {
			t.Error("the context of the caller keeps a transaction")
		}
		close(done) // The server stops.
		synctest.Wait()
	})
}

func TestTransact_TimeoutSparesConcurrentCalls(t *testing.T) {
	withPipelineBed(t, oncelog.Options{}, 1, nil, func(t *testing.T, b pipelineBed) {
		parent, end := context.WithCancel(t.Context())
		defer end()
		err := b.Transact(parent, func(ctx context.Context, _ *oncelog.Txn) error {
			derived, cancel := context.WithCancel(ctx)
			defer cancel()
			_ = b.Transact(parent, func(ctx context.Context, tx *oncelog.Txn) error {
				appendIn(ctx, tx, "late")
				<-ctx.Done()
				return nil
			})
			if derived.Err() != nil {
				t.Error("the timeout of another call has ended the context")
			}
			end()
			if ctx.Err() == nil {
				t.Error("the context does not end together with that of the caller")
			}
			<-derived.Done()
			return derived.Err()
		})
		if err != context.Canceled {
			t.Errorf("Transact returns %v", err)
		}
	})
}

func TestTransact_TimeoutSparesWorkOfEarlierCalls(t *testing.T) {
	withPipelineBed(t, oncelog.Options{}, 1, nil, func(t *testing.T, b pipelineBed) {
		parent, end := context.WithCancel(t.Context())
		defer end()
		var ended atomic.Int64
		works := []func(context.Context){
			func(ctx context.Context) { context.AfterFunc(ctx, func() { ended.Add(1) }) },
			func(ctx context.Context) {
				go func(done <-chan struct{}) {
					<-done
					ended.Add(1)
				}(ctx.Done())
			},
			func(ctx context.Context) {
				must(0, b.Transact(context.WithValue(ctx, t, "nested"), func(ctx context.Context, _ *oncelog.Txn) error {
					context.AfterFunc(ctx, func() { ended.Add(1) })
					return nil
				}))
			},
		}
		for _, start := range works {
			must(0, b.Transact(parent, func(ctx context.Context, tx *oncelog.Txn) error {
				start(ctx)
				appendIn(ctx, tx, "committed")
				return nil
			}))
			_ = b.Transact(parent, func(ctx context.Context, tx *oncelog.Txn) error {
				appendIn(ctx, tx, "late")
				<-ctx.Done()
				return nil
			})
		}
		runtime.GC()
		synctest.Wait()
		if n := ended.Load(); n != 0 {
			t.Errorf("the timeouts of other calls have ended %d works", n)
		}
		end()
		synctest.Wait()
		if n := ended.Load(); n != int64(len(works)) {
			t.Errorf("%d of %d works have ended with the context of the caller", n, len(works))
		}
	})
}
