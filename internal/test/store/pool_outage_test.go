package store

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// lastAttempt returns the options of a pool in which any attempt that counts makes a dead letter.
func lastAttempt(workers int) oncelog.PoolOptions {
	return oncelog.PoolOptions{Queue: oncelog.QueueOptions{DeliveryLimit: 1, LockTimeout: 2 * time.Second}, Workers: workers}
}

// TestRunPool_FullDisk: a full disk costs no job an attempt, whichever append is the first that does not fit.
func TestRunPool_FullDisk(t *testing.T) {
	for _, direct := range []bool{false, true} {
		for _, size := range []int{0, 1, 300, 20_000} {
			synctest.Test(t, func(t *testing.T) {
				mem, jobs := oncelog.NewMemFS(), jobNames(200)
				b := newPoolBed(t, oncelog.Options{FS: mem, Direct: direct}, jobs...)
				var calls atomic.Int64
				stop := b.start(lastAttempt(4), func(ctx context.Context, job *oncelog.Delivery, tx *oncelog.Txn) error {
					if calls.Add(1) == 10 {
						mem.SetCapacity(mem.Used())
					}
					if size == 0 {
						return nil
					}
					_, err := tx.Send(ctx, "out", oncelog.Message{Key: make([]byte, size), Value: job.Value})
					return err
				})
				time.Sleep(10 * time.Second)
				mem.SetCapacity(0)
				time.Sleep(10 * time.Second)
				wantIs(t, stop(), nil)
				b.wantLogged("space")
				if b.wantDead(); size > 0 {
					wantOutput(t, b.Store, jobs...)
				}
				if n := must(b.QueueBacklog(t.Context(), "g", "t")); n != 0 {
					t.Errorf("direct %t, size %d: %d jobs are left", direct, size, n)
				}
			})
		}
	}
}

// TestRunPool_LargeOutput: a job whose output does not fit on the disk keeps its attempts, whether its handler or
// the commit gets the error. The other jobs pass it.
func TestRunPool_LargeOutput(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem := oncelog.NewMemFS()
		b := newPoolBed(t, oncelog.Options{FS: mem}, "first", "waits", "sends", "small")
		var once sync.Once
		stop := b.start(lastAttempt(1), func(ctx context.Context, job *oncelog.Delivery, tx *oncelog.Txn) error {
			kind := string(job.Value)
			if kind == "first" || kind == "small" {
				return copyJob(ctx, job, tx)
			}
			once.Do(func() { mem.SetCapacity(mem.Used()) }) // the first job has created the files
			ack, err := tx.Send(ctx, "out", oncelog.Message{Key: make([]byte, 900<<10), Value: job.Value})
			if err == nil && kind == "waits" {
				_, err = ack.Wait(ctx)
			}
			return err
		})
		time.Sleep(20 * time.Second)
		wantOutput(t, b.Store, "first", "small")
		mem.SetCapacity(0)
		time.Sleep(10 * time.Second)
		wantIs(t, stop(), nil)
		b.wantDead()
		wantOutput(t, b.Store, "first", "waits", "sends", "small")
	})
}

// TestRunPool_LatchedOutput: jobs keep their attempts until an output partition with an I/O error is reopened.
func TestRunPool_LatchedOutput(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var broken atomic.Bool
		files := faultfs.New(oncelog.NewMemFS(), faultfs.Plan{Hook: func(op faultfs.Op) error {
			if broken.Load() && strings.Contains(op.Name, "out-0") && op.Kind == faultfs.Write {
				return errors.New("input/output error")
			}
			return nil
		}})
		b := newPoolBed(t, oncelog.Options{FS: files, Direct: true}, "a", "b")
		broken.Store(true)
		stop := b.start(lastAttempt(1), copyJob)
		time.Sleep(20 * time.Second)
		broken.Store(false)
		check(b.Reopen(t.Context(), oncelog.TopicPartition{Topic: "out"}))
		time.Sleep(20 * time.Second)
		wantIs(t, stop(), nil)
		b.wantLogged("the store cannot commit a job now")
		b.wantDead()
		wantOutput(t, b.Store, "a", "b")
	})
}

// TestRunPool_StalledDisk: the lock of a job does not expire while its worker waits for the disk, before the
// handler or after it.
func TestRunPool_StalledDisk(t *testing.T) {
	for _, fails := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			var stalled atomic.Bool
			resumed := make(chan struct{})
			files := faultfs.New(oncelog.NewMemFS(), faultfs.Plan{Hook: func(op faultfs.Op) error {
				if stalled.Load() && op.Kind == faultfs.Sync {
					<-resumed
				}
				return nil
			}})
			b, o := newPoolBed(t, oncelog.Options{FS: files}, "a"), lastAttempt(8)
			want := []int{1}
			o.Queue.LockTimeout, o.Backoff = 8*time.Millisecond, func(int) time.Duration { return 0 }
			if fails {
				o.Queue.DeliveryLimit, want = 2, []int{1, 2}
			}
			stop := b.start(o, func(_ context.Context, job *oncelog.Delivery, _ *oncelog.Txn) error {
				time.Sleep(time.Millisecond) // all workers have started
				if stalled.Store(true); fails && job.Count == 1 {
					return errors.New("refused")
				}
				return nil
			})
			time.Sleep(90 * time.Millisecond) // the store's maintenance would then wait for a mutex, and stop the bubble's clock
			close(resumed)
			time.Sleep(time.Second)
			wantIs(t, stop(), nil)
			b.wantDead()
			b.wantCounts("a", want...)
			if n := must(b.QueueBacklog(t.Context(), "g", "t")); n != 0 {
				t.Error("the job is not finished")
			}
		})
	}
}

// TestRunPool_AbortAfterPrepare: the result of a handler also applies if the database refuses its commit. Package
// sqltx then aborts the prepared transaction in the background, before or after the handler returns.
func TestRunPool_AbortAfterPrepare(t *testing.T) {
	for _, late := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			b := newPoolBed(t, oncelog.Options{}, "error", "delay", "give up", "stop")
			producers := map[string]*oncelog.Producer{}
			for _, job := range []string{"error", "delay", "give up", "stop"} {
				producers[job] = newProducer(t, b.Store, oncelog.ProducerOptions{TransactionalID: job, TwoPhase: true})
				check(producers[job].Resolve(t.Context(), ""))
			}
			o := oncelog.PoolOptions{Queue: oncelog.QueueOptions{DeliveryLimit: 2}, Backoff: func(int) time.Duration { return 3 * time.Second }}
			b.runFor(10*time.Second, o, func(ctx context.Context, job *oncelog.Delivery, _ *oncelog.Txn) error {
				other := must(producers[string(job.Value)].Begin(ctx))
				check(other.Accept(ctx, job))
				check(copyJob(ctx, job, other))
				if must(other.Prepare(ctx)); job.Count > 1 {
					return other.Commit(ctx)
				}
				if abort := func() { check(other.Abort(t.Context())) }; late {
					defer func() { time.AfterFunc(time.Second, abort) }()
				} else {
					defer abort()
				}
				switch string(job.Value) {
				case "delay":
					return oncelog.RetryAfter(7*time.Second, nil)
				case "give up":
					return oncelog.GiveUp(nil)
				case "stop":
					return workFor(ctx, time.Hour)
				}
				return errors.New("the database is down")
			})
			time.Sleep(2 * time.Second)
			b.runFor(time.Second, o, copyJob)
			wantOutput(t, b.Store, "error", "delay", "stop")
			b.wantDead("give up")
			b.wantCounts("give up", 1)
			b.wantCounts("stop", 1, 1)
			for job, want := range map[string]time.Duration{"error": 3 * time.Second, "delay": 7 * time.Second} {
				if gap := b.wantCounts(job, 1, 2)[0]; gap.Truncate(time.Second) != want {
					t.Errorf("job %s has waited for %v, want %v", job, gap, want)
				}
			}
		})
	}
}

// TestRunPool_NoLogger: without a logger of the store, a pool reports failed jobs to the program's default logger.
func TestRunPool_NoLogger(t *testing.T) {
	b := &poolBed{t: t}
	defer slog.SetDefault(slog.Default())
	slog.SetDefault(slog.New(slog.NewTextHandler(b, nil)))
	synctest.Test(t, func(t *testing.T) {
		s := newStore(t, 1, oncelog.Options{})
		mustAppend(t, s, partition(0), "a")
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		o := oncelog.PoolOptions{Queue: oncelog.QueueOptions{Group: "unheard", Topic: "t"}}
		check(s.RunPool(ctx, o, func(context.Context, *oncelog.Delivery, *oncelog.Txn) error {
			return oncelog.GiveUp(errors.New("no price"))
		}))
	})
	b.wantLogged("no price", "given up")
}

// TestRunPool_UnusableProducer: a producer that is closed or fenced costs no job an attempt, whether it is the
// handler's or the worker's, and the pool goes on when there is a new one.
func TestRunPool_UnusableProducer(t *testing.T) {
	for _, fault := range []string{"closed", "fenced", "worker fenced"} {
		synctest.Test(t, func(t *testing.T) {
			jobs, id := jobNames(5), oncelog.ProducerOptions{TransactionalID: "other"}
			b := newPoolBed(t, oncelog.Options{}, jobs...)
			var other atomic.Pointer[oncelog.Producer]
			other.Store(newProducer(t, b.Store, id))
			if fault == "closed" {
				check(other.Load().Close(t.Context()))
			} else {
				newProducer(t, b.Store, id)
			}
			repaired := time.Now().Add(20 * time.Second)
			stop := b.start(lastAttempt(1), func(ctx context.Context, job *oncelog.Delivery, tx *oncelog.Txn) error {
				if fault != "worker fenced" {
					return other.Load().Transact(ctx, func(ctx context.Context, tx *oncelog.Txn) error {
						return errors.Join(tx.Accept(ctx, job), copyJob(ctx, job, tx))
					})
				}
				if time.Now().Before(repaired) {
					newProducer(t, b.Store, oncelog.ProducerOptions{TransactionalID: "oncelog-pool-g-0"})
				}
				if job.Offset%2 == 0 {
					return copyJob(ctx, job, tx)
				}
				_, err := tx.Send(ctx, "out", oncelog.Message{Value: job.Value}) // only the commit fails
				return err
			})
			time.Sleep(time.Until(repaired))
			wantOutput(t, b.Store)
			other.Store(newProducer(t, b.Store, id))
			time.Sleep(10 * time.Second)
			wantIs(t, stop(), nil)
			b.wantDead()
			wantOutput(t, b.Store, jobs...)
		})
	}
}

// TestRunPool_NilPointerAsError: an error whose methods panic is a failed attempt, also inside other errors.
func TestRunPool_NilPointerAsError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var broken *fs.PathError
		results := map[string]error{"plain": broken, "wrapped": fmt.Errorf("open: %w", broken), "wish": oncelog.GiveUp(broken)}
		b := newPoolBed(t, oncelog.Options{}, "plain", "wrapped", "wish")
		b.runFor(time.Second, lastAttempt(1), func(_ context.Context, job *oncelog.Delivery, _ *oncelog.Txn) error {
			return results[string(job.Value)]
		})
		b.wantDead("plain", "wish", "wrapped")
	})
}
