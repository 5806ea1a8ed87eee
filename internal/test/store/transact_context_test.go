package store

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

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

// countingContext never ends, and counts the functions that wait for its end.
type countingContext struct {
	context.Context
	done    chan struct{}
	waiting *atomic.Int64
}

func (c *countingContext) Done() <-chan struct{} { return c.done }

func (c *countingContext) AfterFunc(func()) func() bool {
	c.waiting.Add(1)
	return func() bool { return c.waiting.Add(-1) >= 0 }
}

func TestTransact_LastingContextCollectsNothing(t *testing.T) {
	const calls = 100
	s := must(oncelog.Open("data", oncelog.Options{FS: oncelog.NewMemFS()}))
	defer s.Close(t.Context())
	done := make(chan struct{})
	var waiting atomic.Int64
	type key struct{}
	for n := range calls {
		values := context.WithValue(context.Background(), key{}, n)
		request, end := context.WithCancel(values)
		for _, ctx := range []context.Context{&countingContext{values, done, &waiting}, request} {
			must(0, s.Transact(ctx, func(ctx context.Context, _ *oncelog.Txn) error {
				derived, cancel := context.WithCancel(ctx)
				defer cancel()
				if got := derived.Value(key{}); got != n {
					t.Errorf("call %d has the value of call %v", n, got)
				}
				return derived.Err()
			}))
		}
		end()
	}
	if n := waiting.Load(); n != 1 {
		t.Errorf("%d calls have left %d entries in their context", calls, n)
	}
}

func TestTransact_TimeoutSparesConcurrentCalls(t *testing.T) {
	withPipelineBed(t, oncelog.Options{}, 1, nil, func(t *testing.T, b pipelineBed) {
		parent, end := context.WithCancel(t.Context())
		defer end()
		must(0, b.Transact(parent, func(ctx context.Context, _ *oncelog.Txn) error {
			ctx.Done() // The next call borrows this channel.
			return nil
		}))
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
			if derived.Err() == nil {
				t.Error("a derived context does not end together with that of the caller")
			}
			return ctx.Err()
		})
		if err != context.Canceled {
			t.Errorf("Transact returns %v", err)
		}
	})
}
