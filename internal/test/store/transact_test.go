package store

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
	"github.com/oncelog/oncelog/txn"
)

// sending returns a function for Transact that sends a value to partitions of the topic "t".
func sending(value string, partitions ...int) func(context.Context, *oncelog.Txn) error {
	return func(ctx context.Context, tx *oncelog.Txn) error {
		for _, i := range partitions {
			if _, err := tx.SendTo(ctx, partition(i), message("", value)); err != nil {
				return err
			}
		}
		return nil
	}
}

// appendIn makes a transaction ongoing in partition 0.
func appendIn(ctx context.Context, tx *oncelog.Txn, value string) {
	ack := must(tx.SendTo(ctx, partition(0), message("", value)))
	must(ack.Wait(ctx))
	time.Sleep(10 * time.Millisecond) // The linger timer would wait for the lock of a commit, which stops the bubble's clock.
}

func wantValues(t *testing.T, s *oncelog.Store, want ...string) {
	t.Helper()
	if got := valuesOf(t, s, oncelog.ReadCommitted); !slices.Equal(got, want) {
		t.Errorf("the committed records are %q, want %q", got, want)
	}
}

func TestStoreTransact_MoreCallersThanProducers(t *testing.T) {
	withPipelineBed(t, oncelog.Options{}, 2, nil, func(t *testing.T, b pipelineBed) {
		const calls = 200
		errRefused := errors.New("the request is refused")
		var want []string
		var running atomic.Int64
		var callers sync.WaitGroup
		release := make(chan struct{})
		for n := range calls {
			var outcome error
			if n%5 == 0 {
				outcome = errRefused
			} else {
				want = append(want, strconv.Itoa(n), strconv.Itoa(n))
			}
			callers.Go(func() {
				err := b.Transact(t.Context(), func(ctx context.Context, tx *oncelog.Txn) error {
					running.Add(1)
					<-release
					return errors.Join(sending(strconv.Itoa(n), 0, 1)(ctx, tx), outcome)
				})
				if !errors.Is(err, outcome) {
					t.Errorf("call %d returned %v, want %v", n, err, outcome)
				}
			})
		}
		synctest.Wait()
		if n := running.Load(); n != 64 {
			t.Errorf("%d calls run at once, want 64", n)
		}
		close(release)
		callers.Wait()
		got := valuesOf(t, b.Store, oncelog.ReadCommitted)
		slices.Sort(got)
		slices.Sort(want)
		if !slices.Equal(got, want) {
			t.Errorf("the committed records are %q, want %q", got, want)
		}
		ids := b.Transactions().List(txn.Filter{})
		for n := range 64 {
			id := fmt.Sprint("oncelog-transact-", n)
			ids = slices.DeleteFunc(ids, func(d txn.Description) bool { return d.TransactionalID == id })
		}
		if len(ids) > 0 {
			t.Errorf("the calls have used further ids: %+v", ids)
		}
	})
}

// TestStoreTransact_AfterFailure checks that a failed call leaves nothing behind that the next one would notice.
func TestStoreTransact_AfterFailure(t *testing.T) {
	failures := map[string]func(b pipelineBed, cancel func()){
		"panic":   func(pipelineBed, func()) { panic("a mistake") },
		"cancel":  func(_ pipelineBed, cancel func()) { cancel() },
		"timeout": func(pipelineBed, func()) { time.Sleep(2 * time.Minute) },
		"fenced":  func(b pipelineBed, _ func()) { check(b.Transactions().Abort(b.t.Context(), "oncelog-transact-0")) },
	}
	for name, fail := range failures {
		for _, manual := range []bool{false, true} {
			t.Run(fmt.Sprint(name, ", manual ", manual), func(t *testing.T) {
				withPipelineBed(t, oncelog.Options{Manual: manual}, 1, nil, func(t *testing.T, b pipelineBed) {
					ctx, cancel := context.WithCancel(t.Context())
					defer cancel()
					func() {
						defer func() { _ = recover() }()
						err := b.Transact(ctx, func(ctx context.Context, tx *oncelog.Txn) error {
							appendIn(ctx, tx, "failed")
							fail(b, cancel)
							b.Work(ctx)
							return nil
						})
						t.Log(err)
						if err == nil {
							t.Error("the call has succeeded")
						}
					}()
					synctest.Wait()
					b.wantNoneOngoing()
					check(b.Transact(t.Context(), sending("next", 0)))
					wantValues(t, b.Store, "next")
					if ids := b.Transactions().List(txn.Filter{}); len(ids) != 1 {
						t.Errorf("the calls have used %d ids, want 1", len(ids))
					}
				})
			})
		}
	}
}

func TestStoreTransact_CrashHoldsNoReaderBack(t *testing.T) {
	disk := oncelog.NewMemFS()
	withPipelineBed(t, oncelog.Options{FS: disk}, 1, nil, func(t *testing.T, b pipelineBed) {
		var crashed *oncelog.MemFS
		check(b.Transact(t.Context(), func(ctx context.Context, tx *oncelog.Txn) error {
			appendIn(ctx, tx, "outer")
			return b.Transact(ctx, func(ctx context.Context, tx *oncelog.Txn) error {
				appendIn(ctx, tx, "inner")
				mustAppend(t, b.Store, partition(0), "plain")
				crashed = disk.CrashClone(oncelog.CrashOptions{})
				return nil
			})
		}))
		wantValues(t, b.Store, "outer", "inner", "plain")

		view := must(oncelog.Open("data", oncelog.Options{FS: crashed, ReadOnly: true}))
		wantValues(t, view)
		check(view.Close(t.Context()))
		for range 2 {
			s := must(oncelog.Open("data", oncelog.Options{FS: crashed, JournalBytes: 4 << 20}))
			wantValues(t, s, "plain")
			crashed = crashed.CrashClone(oncelog.CrashOptions{})
			check(s.Close(t.Context()))
		}
	})
}

// TestStoreTransact_NotBegun checks that the caller knows the outcome if its context ends during the start of a producer.
func TestStoreTransact_NotBegun(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	disk := faultfs.New(oncelog.NewMemFS(), faultfs.Plan{})
	s := newStore(t, 1, oncelog.Options{FS: disk})
	check(s.Transact(t.Context(), func(context.Context, *oncelog.Txn) error { // The call below needs a second producer.
		released := make(chan struct{})
		defer close(released)
		disk.SetPlan(faultfs.Plan{Hook: func(op faultfs.Op) error {
			if op.Kind == faultfs.Sync {
				cancel()
				select {
				case <-released:
				case <-time.After(200 * time.Millisecond): // The caller may make the flush itself.
				}
			}
			return nil
		}})
		err := s.Transact(ctx, sending("a", 0))
		if !errors.Is(err, context.Canceled) || errors.Is(err, oncelog.ErrOutcomeUnknown) {
			t.Errorf("got %v, want context.Canceled with a known outcome", err)
		}
		return nil
	}))
}

// TestStoreTransact_FailedPartition checks that a transaction which waits for a partition does not hold up the calls that
// use other partitions.
func TestStoreTransact_FailedPartition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, latch := latched(t)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		err := s.Transact(ctx, func(ctx context.Context, tx *oncelog.Txn) error {
			appendIn(ctx, tx, "waiting")
			latch()
			return nil
		})
		if err == nil {
			t.Fatal("the call has succeeded")
		}
		for range 3 {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			check(s.Transact(ctx, sending("other", 1)))
			cancel()
			time.Sleep(2 * time.Minute)
		}
	})
}

// TestStoreTransact_RequestsForFailedPartition makes more such calls than can run at once.
func TestStoreTransact_RequestsForFailedPartition(t *testing.T) {
	for name, f := range map[string]func(context.Context, *oncelog.Txn) error{
		"alone":       sending("lost", 0),
		"with others": sending("lost", 1, 0),
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s, latch := latched(t)
				latch()
				for i := range 100 {
					ctx, cancel := context.WithTimeout(t.Context(), time.Second)
					err := s.Transact(ctx, f)
					cancel()
					if !errors.Is(err, oncelog.ErrLatched) {
						t.Fatalf("call %d: got %v, want ErrLatched", i, err)
					}
				}
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				check(s.Transact(ctx, sending("other", 1)))
			})
		})
	}
}

// TestStoreTransact_AfterFailedExpectation checks that a caller can read what was in its way before it tries again.
func TestStoreTransact_AfterFailedExpectation(t *testing.T) {
	withPipelineBed(t, oncelog.Options{}, 1, nil, func(t *testing.T, b pipelineBed) {
		other := leaveOngoing(t, b.Store, "other", "t", "first")
		time.AfterFunc(10*time.Second, func() { check(other.Commit(context.Background())) })
		err := b.Transact(t.Context(), func(ctx context.Context, tx *oncelog.Txn) error {
			check(tx.Expect(ctx, partition(0), 0))
			return sending("second", 0)(ctx, tx)
		})
		if _, found := errors.AsType[*oncelog.UnexpectedEndError](err); !found {
			t.Fatalf("got %v, want an *UnexpectedEndError", err)
		}
		wantValues(t, b.Store, "first")
		synctest.Wait()
	})
}

func TestStoreTransact_NestedCallsEnd(t *testing.T) {
	withPipelineBed(t, oncelog.Options{}, 1, nil, func(t *testing.T, b pipelineBed) {
		var nest func(context.Context, *oncelog.Txn) error
		nest = func(ctx context.Context, _ *oncelog.Txn) error { return b.Transact(ctx, nest) }
		err := b.Transact(t.Context(), nest)
		if !errors.Is(err, txn.ErrConcurrent) || oncelog.ClassOf(err) != oncelog.ClassRetriable {
			t.Errorf("got %v, want the retriable txn.ErrConcurrent", err)
		}
		check(b.Transact(t.Context(), sending("next", 0)))
	})
}

func TestStoreTransact_Refused(t *testing.T) {
	disk := oncelog.NewMemFS()
	s := newStore(t, 1, oncelog.Options{FS: disk})
	never := func(context.Context, *oncelog.Txn) error {
		t.Error("the function was called")
		return nil
	}
	if err := s.Transact(t.Context(), nil); !errors.Is(err, oncelog.ErrInvalidOptions) {
		t.Errorf("without a function: %v", err)
	}
	check(s.Transact(t.Context(), sending("a", 0)))
	if err := s.Transact(ended(), never); !errors.Is(err, context.Canceled) {
		t.Errorf("with an ended context: %v", err)
	}
	check(s.Close(t.Context()))
	if err := s.Transact(t.Context(), never); !errors.Is(err, oncelog.ErrClosed) {
		t.Errorf("after Close: %v", err)
	}
	view := must(oncelog.Open("data", oncelog.Options{FS: disk, ReadOnly: true}))
	defer view.Close(t.Context())
	if err := view.Transact(t.Context(), never); !errors.Is(err, oncelog.ErrReadOnly) {
		t.Errorf("in a read-only store: %v", err)
	}
}

// BenchmarkStoreTransact runs transactions of two records on the disk, and reports how many share a flush.
func BenchmarkStoreTransact(b *testing.B) {
	for _, callers := range []int{1, 16, 256} {
		b.Run(fmt.Sprint("callers=", callers), func(b *testing.B) {
			s := must(oncelog.Open(b.TempDir(), oncelog.Options{}))
			defer s.Close(context.Background())
			check(s.CreateTopic(b.Context(), "t", oncelog.TopicConfig{Partitions: 2}))
			send := sending("apples", 0, 1)
			check(s.Transact(b.Context(), send))
			flushes := s.Metrics().JournalFlushes
			var begun atomic.Int64
			var group sync.WaitGroup
			b.ReportAllocs()
			b.ResetTimer()
			for range callers {
				group.Go(func() {
					for begun.Add(1) <= int64(b.N) {
						check(s.Transact(b.Context(), send))
					}
				})
			}
			group.Wait()
			b.StopTimer()
			b.ReportMetric(float64(b.N)/float64(s.Metrics().JournalFlushes-flushes), "txns/flush")
		})
	}
}
