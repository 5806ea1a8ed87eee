package store

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
	"github.com/oncelog/oncelog/log"
	"github.com/oncelog/oncelog/txn"
)

// TestRunPool_RefusedPartition: jobs keep their attempts while a partition that they need has failed to open, with
// whichever call they find that out.
func TestRunPool_RefusedPartition(t *testing.T) {
	sample.Slow(t)
	out := oncelog.TopicPartition{Topic: "out"}
	for name, harm := range map[string]func(dir string) error{
		"missing": os.RemoveAll,
		"damaged": func(dir string) error { return os.Truncate(filepath.Join(dir, "00000000000000000000.log"), 30) },
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			synctest.Test(t, func(t *testing.T) {
				s := must(oncelog.Open(dir, oncelog.Options{}))
				for _, topic := range []string{"t", "out", "dead"} {
					check(s.CreateTopic(t.Context(), topic, oncelog.TopicConfig{}))
				}
				mustAppend(t, s, partition(0), "sends", "appends", "fails")
				mustAppend(t, s, out, "old")
				mustCloseStore(t, s)
				check(harm(filepath.Join(dir, "out-0")))

				b := &poolBed{Store: must(oncelog.Open(dir, oncelog.Options{})), t: t, attempts: map[string][]attempt{}}
				defer mustCloseStore(t, b.Store)
				b.runFor(4*time.Second, lastAttempt(3), func(ctx context.Context, job *oncelog.Delivery, tx *oncelog.Txn) error {
					switch string(job.Value) {
					case "sends":
						return copyJob(ctx, job, tx)
					case "appends":
						_, err := b.Append(ctx, out, foreignBatch(batch.NoProducer, -1, "new"), oncelog.AppendOptions{})
						return fmt.Errorf("append: %w", err)
					}
					return errors.Join(oncelog.ErrCorrupt, oncelog.ErrPartitionMissing)
				})
				b.wantDead("fails")
			})
		})
	}
}

// TestRunPool_OwnErrorLooksLikeStop: an error costs an attempt if the store and its shared producers are fine.
func TestRunPool_OwnErrorLooksLikeStop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		jobs := []string{"closed", "fenced", "not leader", "old epoch", "producer", "reader"}
		wrapped := map[string]error{
			"closed": oncelog.ErrClosed, "fenced": txn.ErrProducerFenced, "not leader": oncelog.ErrNotLeader, "old epoch": oncelog.ErrFenced,
		}
		b := newPoolBed(t, oncelog.Options{}, jobs...)
		b.runFor(time.Second, lastAttempt(6), func(ctx context.Context, job *oncelog.Delivery, _ *oncelog.Txn) (err error) {
			switch kind := string(job.Value); kind {
			case "producer":
				time.Sleep(time.Millisecond)
				p := must(b.NewProducer(ctx, oncelog.ProducerOptions{}))
				check(p.Close(ctx))
				_, err = p.Send(ctx, "out", oncelog.Message{})
			case "reader":
				r := must(b.NewReader(oncelog.ReaderOptions{Topic: "t"}))
				r.Close()
				_, err = r.Poll(ctx, 1)
			default:
				err = fmt.Errorf("the job: %w", wrapped[kind])
			}
			return err
		})
		b.wantDead(jobs...)
	})
}

// TestRunPool_TimeoutInStall: a timeout costs no attempt if the disk stalls, also if the handler waits with another
// context. The test uses the real clock, because goroutines that wait for a mutex stop that of a bubble.
func TestRunPool_TimeoutInStall(t *testing.T) {
	sample.Slow(t)
	for _, direct := range []bool{false, true} {
		t.Run(fmt.Sprint("direct=", direct), func(t *testing.T) {
			t.Parallel()
			var stalled atomic.Bool
			resumed := make(chan struct{})
			files := faultfs.New(oncelog.NewMemFS(), faultfs.Plan{Hook: func(op faultfs.Op) error {
				if stalled.Load() && op.Kind == faultfs.Sync {
					<-resumed
				}
				return nil
			}})
			b, o := newPoolBed(t, oncelog.Options{FS: files, Direct: direct}, "own context", "other context"), lastAttempt(2)
			o.JobTimeout = time.Second
			var running sync.WaitGroup
			running.Add(2)
			stop := b.start(o, func(ctx context.Context, job *oncelog.Delivery, tx *oncelog.Txn) error {
				if !stalled.Load() {
					running.Done()
					running.Wait()
					stalled.Store(true)
				}
				if string(job.Value) == "other context" {
					ctx = context.WithoutCancel(ctx)
				}
				return copyJob(ctx, job, tx)
			})
			running.Wait()
			time.Sleep(3500 * time.Millisecond) // longer than the timeout and the lock together
			close(resumed)
			for end := time.Now().Add(time.Minute); must(b.QueueBacklog(t.Context(), "g", "t")) > 0 && time.Now().Before(end); {
				time.Sleep(50 * time.Millisecond)
			}
			wantIs(t, stop(), nil)
			b.wantDead()
			wantOutput(t, b.Store, "own context", "other context")
		})
	}
}

// TestRunPool_TimeoutOnSlowDisk: a job that never stops writing has caused its timeout, although it spends all its
// time waiting for the disk.
func TestRunPool_TimeoutOnSlowDisk(t *testing.T) {
	t.Parallel()
	files := faultfs.New(oncelog.NewMemFS(), faultfs.Plan{Hook: func(op faultfs.Op) error {
		if op.Kind == faultfs.Sync {
			time.Sleep(2 * time.Millisecond)
		}
		return nil
	}})
	b, o := newPoolBed(t, oncelog.Options{FS: files}, "endless"), lastAttempt(1)
	o.JobTimeout = 2 * time.Second
	stop := b.start(o, func(ctx context.Context, job *oncelog.Delivery, tx *oncelog.Txn) (err error) {
		for err == nil {
			err = copyJob(ctx, job, tx)
		}
		return err
	})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	check(must(b.Find(oncelog.TopicPartition{Topic: "dead"})).Wait(ctx, log.FrontierHighWatermark, 1))
	wantIs(t, stop(), nil)
}

// TestRunPool_StopByDeadline: a handler that uses the context of RunPool loses no attempt when that ends, for
// whichever reason. Its other errors count.
func TestRunPool_StopByDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, o := newPoolBed(t, oncelog.Options{}, "error", "cause", "network", "own"), lastAttempt(4)
		o.Queue.Group, o.Queue.Topic, o.Queue.DeadLetterTopic = "g", "t", "dead"
		ctx, cancel := context.WithTimeoutCause(t.Context(), time.Second, errors.New("the shift is over"))
		defer cancel()
		check(b.RunPool(ctx, o, func(_ context.Context, job *oncelog.Delivery, _ *oncelog.Txn) error {
			<-ctx.Done()
			return map[string]error{
				"error": ctx.Err(), "cause": context.Cause(ctx), "network": os.ErrDeadlineExceeded, "own": errors.New("no price"),
			}[string(job.Value)]
		}))
		b.runFor(time.Second, o, copyJob)
		b.wantDead("own")
		wantOutput(t, b.Store, "error", "cause", "network")
	})
}

// TestRunPool_BackoffPanics: a table of delays that is too short ends neither the process nor the pool.
func TestRunPool_BackoffPanics(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, delays := newPoolBed(t, oncelog.Options{}, "bad"), []time.Duration{time.Millisecond}
		o := oncelog.PoolOptions{Queue: oncelog.QueueOptions{DeliveryLimit: 3}, Backoff: func(n int) time.Duration { return delays[n-1] }}
		b.runFor(time.Minute, o, func(context.Context, *oncelog.Delivery, *oncelog.Txn) error { return errors.New("refused") })
		if gaps := b.wantCounts("bad", 1, 2, 3); gaps[1] < 2*time.Second {
			t.Errorf("the second delay is %v, want the default", gaps[1])
		}
		b.wantLogged("Backoff has panicked")
		b.wantDead("bad")
	})
}

// waitError is marked like the error of a transaction that package sqltx could not begin.
type waitError struct{ error }

func (e waitError) Unwrap() error        { return e.error }
func (e waitError) NotCausedByJob() bool { return true }

// TestRunPool_TimeoutExplainedByHandler: the pool waits for the handler's reason for a timeout, even if it checks the
// attempt first. Another marked error does not excuse the timeout.
func TestRunPool_TimeoutExplainedByHandler(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, o := newPoolBed(t, oncelog.Options{}, "waits", "stops"), lastAttempt(2)
		o.JobTimeout, o.Queue.LockTimeout = time.Second, 40*time.Millisecond // the pool checks every 10 ms
		b.runFor(3*time.Second, o, func(ctx context.Context, job *oncelog.Delivery, _ *oncelog.Txn) error {
			<-ctx.Done()
			time.Sleep(50 * time.Millisecond)
			if string(job.Value) == "stops" {
				return errors.Join(ctx.Err(), waitError{oncelog.ErrClosed})
			}
			return waitError{ctx.Err()}
		})
		b.wantDead("stops")
	})
}
