package store

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/test/sample"
)

func (b *poolBed) wantStatus(want oncelog.QueueStatus) {
	b.t.Helper()
	if got := must(b.QueueStatus(b.t.Context(), "g", "t")); got != want {
		b.t.Errorf("the status is %+v, want %+v", got, want)
	}
}

// TestQueueStatus_IdlePool: a pool that has reached its limit of delayed jobs says so, once a minute, and goes on
// after the delays. An ongoing transaction is another reason to be idle.
func TestQueueStatus_IdlePool(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newPoolBed(t, oncelog.Options{}, jobNames(10)...)
		o := oncelog.PoolOptions{Queue: oncelog.QueueOptions{DelayedLimit: 4}, Workers: 2}
		stop := b.start(o, func(ctx context.Context, job *oncelog.Delivery, _ *oncelog.Txn) error {
			if job.Offset == 0 {
				return workFor(ctx, 40*time.Second)
			}
			if job.Offset < 4 && job.Count == 1 {
				return oncelog.RetryAfter(40*time.Second, nil)
			}
			return nil
		})
		time.Sleep(30 * time.Second)
		b.wantStatus(oncelog.QueueStatus{Backlog: 10, Running: 1, Delayed: 3, HeldByLimit: 6})
		b.wantLogged("delayed=3 running=1 limit=4 waiting=6")
		time.Sleep(20 * time.Second)
		b.wantStatus(oncelog.QueueStatus{})
		transaction(t, b.Store, 0, 7, "", "x", "y")
		b.wantStatus(oncelog.QueueStatus{Backlog: 2, HeldByTransaction: 2})
		wantIs(t, stop(), nil)
		if n := strings.Count(b.log.String(), "has reached the limit"); n != 1 {
			t.Errorf("%d warnings, want 1", n)
		}
		_, err := b.QueueStatus(t.Context(), "none", "t")
		wantIs(t, err, oncelog.ErrUnknownGroup)
	})
}

// TestQueue_DelayedLimitAboveDefault: more delayed records than the default allows survive
// a restart. A limit for which that topic has no room is refused.
func TestQueue_DelayedLimitAboveDefault(t *testing.T) {
	sample.Slow(t)
	const total = 10_100
	s, ctx := newRestartable(t, 1, oncelog.Options{Durability: oncelog.DurabilityOS, Manual: true}), t.Context()
	appendNumbers(t, s.Store, total)
	o := oncelog.QueueOptions{DelayedLimit: 100_000, LockTimeout: time.Hour}
	q := newQueue(t, s.Store, o)
	held := must(q.Poll(ctx, total))
	if len(held) != total {
		t.Fatalf("the partition delivers %d records", len(held))
	}
	check(q.ReleaseAfter(ctx, time.Hour, held...))
	s.restart()
	newQueue(t, s.Store, o)
	if status := must(s.QueueStatus(ctx, "g", "t")); status.Delayed != total {
		t.Errorf("the status is %+v", status)
	}

	small := oncelog.Options{SegmentBytes: 1 << 20}
	for _, limit := range []int{-1, 20_000, 100_001} {
		_, err := newStore(t, 1, small).NewQueue(ctx, oncelog.QueueOptions{Group: "g", Topic: "t", DelayedLimit: limit})
		wantIs(t, err, oncelog.ErrInvalidOptions)
	}
}

// suspects returns a store in which n records of the group "g" have met a number of crashes in a row.
func suspects(t *testing.T, o oncelog.QueueOptions, n, crashes int) *restartable {
	s := newRestartable(t, 1, oncelog.Options{})
	check(s.CreateTopic(t.Context(), "mails", oncelog.TopicConfig{}))
	mustAppend(t, s.Store, partition(0), jobNames(n)...)
	for range crashes {
		must(newQueue(t, s.Store, o).Poll(t.Context(), n))
		time.Sleep(time.Second)
		s.crash()
	}
	return s
}

// mailQueue adds a job to another queue of the store, and opens that queue.
func (r *restartable) mailQueue() *oncelog.Queue {
	mustAppend(r.t, r.Store, oncelog.TopicPartition{Topic: "mails"}, "mail")
	return must(r.NewQueue(r.t.Context(), oncelog.QueueOptions{Group: "mailer", Topic: "mails", LockTimeout: time.Hour}))
}

// TestQueue_SuspectsAndOtherQueues: another queue waits for about 10 s, however many suspects there are, however
// long they take, and also if it is their last delivery.
func TestQueue_SuspectsAndOtherQueues(t *testing.T) {
	for _, c := range []struct {
		limit, crashes int
		work           time.Duration
	}{{5, 2, 4 * time.Second}, {2, 1, 4 * time.Second}, {2, 1, 5 * time.Minute}} {
		synctest.Test(t, func(t *testing.T) {
			o := oncelog.QueueOptions{Group: "g", Topic: "t", DeliveryLimit: c.limit}
			s := suspects(t, o, 16, c.crashes)
			ctx, stop := context.WithCancel(t.Context())
			ended := make(chan error)
			go func() {
				ended <- s.RunPool(ctx, oncelog.PoolOptions{Queue: o}, func(ctx context.Context, _ *oncelog.Delivery, _ *oncelog.Txn) error {
					return workFor(ctx, c.work)
				})
			}()
			time.Sleep(time.Second)
			mails, began := s.mailQueue(), time.Now()
			if status := must(s.QueueStatus(ctx, "mailer", "mails")); status.HeldBySuspects != 1 {
				t.Errorf("%+v: the status is %+v", c, status)
			}
			for range 5 {
				check(mails.Accept(ctx, must(mails.Receive(ctx))))
				mustAppend(t, s.Store, oncelog.TopicPartition{Topic: "mails"}, "mail")
			}
			if waited := time.Since(began); waited > 11*time.Second {
				t.Errorf("%+v: the other queue has waited for %v", c, waited)
			}
			stop()
			check(<-ended)
		})
	}
}

// TestQueue_LateCrashNextToOtherQueue: a crash does not give a suspect up once another queue has begun next to it.
// A job that crashes that late every time is still given up in the end, and the other queue loses nothing.
func TestQueue_LateCrashNextToOtherQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := oncelog.QueueOptions{DeliveryLimit: 2, LockTimeout: time.Hour, DeadLetterTopic: "dead"}
		s, ctx := suspects(t, o, 1, 1), t.Context()
		for _, want := range []string{"0#2", "0#3", "0#4", "0#5"} {
			wantDeliveries(t, newQueue(t, s.Store, o), want)
			mails, began := s.mailQueue(), time.Now()
			// The first mail has become a suspect too, so the second one passes it during the final delivery.
			if mail := must(mails.Receive(ctx)); (mail.Offset == 1) != (want == "0#5") {
				t.Errorf("mail %d runs next to %s", mail.Offset, want)
			}
			if waited := time.Since(began); waited > 11*time.Second {
				t.Errorf("the other queue has waited for %v next to %s", waited, want)
			}
			s.crash()
		}
		q := newQueue(t, s.Store, o)
		wantDeliveries(t, q)
		check(q.Close(ctx))
		if n := len(s.letters()); n != 1 {
			t.Errorf("%d letters, want 1", n)
		}
		_, err := s.QueueBacklog(ctx, "mailer", "mails")
		if m := s.Metrics(); err != nil || m.QueueGivenUp != 1 {
			t.Errorf("%d records are given up: %v", m.QueueGivenUp, err)
		}
	})
}

// TestQueue_HungSuspect: new jobs go on within 10 s, however often the process is killed while a job hangs.
func TestQueue_HungSuspect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := oncelog.QueueOptions{DeliveryLimit: 2, LockTimeout: time.Hour}
		s, ctx := suspects(t, o, 1, 1), t.Context()
		for _, hung := range []string{"0#2", "0#3", "0#4", "0#5"} {
			q, began := newQueue(t, s.Store, o), time.Now()
			wantDeliveries(t, q, hung)
			mustAppend(t, s.Store, partition(0), "a", "b", "c")
			for range 3 {
				check(q.Accept(ctx, must(q.Receive(ctx))))
			}
			if waited := time.Since(began); waited > 11*time.Second {
				t.Errorf("the jobs behind %s have waited for %v", hung, waited)
			}
			s.crash()
		}
	})
}

// TestQueue_LateCrashAmongSlowJobs: a job kills the process after 30 s, while the jobs around it take a minute. It is
// given up after three more deliveries than the limit, and no other job is.
func TestQueue_LateCrashAmongSlowJobs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const jobs, workers, killer = 40, 8, 5
		o := oncelog.QueueOptions{DeliveryLimit: 3, LockTimeout: time.Hour, DeadLetterTopic: "dead"}
		s, ctx := suspects(t, o, jobs, 0), t.Context()
		done, crashes := 0, 0
		q, running := newQueue(t, s.Store, o), map[*oncelog.Delivery]time.Time{}
		for ; done < jobs-1 && crashes < 20; time.Sleep(time.Second) {
			if len(running) < workers {
				if d := tryReceive(t, q); d != nil {
					running[d] = time.Now()
				}
			}
			for d, began := range running {
				if d.Offset == killer && time.Since(began) >= 30*time.Second {
					crashes++
					s.crash()
					q = newQueue(t, s.Store, o)
					clear(running)
				} else if time.Since(began) >= time.Minute {
					check(q.Accept(ctx, d))
					delete(running, d)
					done++
				}
			}
			if len(running) == 0 && must(s.QueueBacklog(ctx, "g", "t")) == 0 {
				break
			}
		}
		check(q.Close(ctx))
		if letters := len(s.letters()); done != jobs-1 || letters != 1 || crashes > o.DeliveryLimit+3 {
			t.Errorf("after %d crashes, %d jobs are done and %d are given up", crashes, done, letters)
		}
	})
}
