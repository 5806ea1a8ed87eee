package store

import (
	"context"
	"crypto/rand"
	"errors"
	"log/slog"
	"math"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/store/catalog"
	"github.com/oncelog/oncelog/internal/test/replace"
)

// wantLettersIn compares the values in a topic, in any order.
func wantLettersIn(t *testing.T, s *oncelog.Store, topic string, want ...string) {
	t.Helper()
	var got []string
	check(s.ReadTopic(t.Context(), topic, func(r *oncelog.Record) error {
		got = append(got, string(r.Value))
		return nil
	}))
	slices.Sort(got)
	if !slices.Equal(got, want) {
		t.Errorf("%s has %.40q, want %.40q", topic, got, want)
	}
}

// rejectOne opens a queue, rejects its next job, and closes it.
func rejectOne(t *testing.T, s *oncelog.Store, o oncelog.QueueOptions) error {
	q := must(s.NewQueue(t.Context(), o))
	check(q.Reject(t.Context(), must(q.Receive(t.Context()))))
	return q.Close(t.Context())
}

var plainQueue = oncelog.QueueOptions{Group: "g", Topic: "t"}

func TestQueue_DefaultIsolation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, ctx := newRestartable(t, 1, oncelog.Options{}), t.Context()
		tx := must(newProducer(t, s.Store, oncelog.ProducerOptions{TransactionalID: "id", Linger: -1}).Begin(ctx))
		must(tx.Send(ctx, "t", oncelog.Message{Value: []byte("aborted")}))
		time.Sleep(time.Second)
		check(tx.Abort(ctx))
		mustAppend(t, s.Store, partition(0), "plain")
		wantDeliveries(t, newQueue(t, s.Store, oncelog.QueueOptions{}), "plain#1")

		o := oncelog.QueueOptions{Group: "g", Topic: "t", Isolation: oncelog.ReadUncommitted}
		_, err := s.NewQueue(ctx, o)
		wantIs(t, err, oncelog.ErrInvalidOptions)
		o.Group = "other"
		wantDeliveries(t, must(s.NewQueue(ctx, o)), "aborted#1", "plain#1")
	})
}

// TestQueue_DefaultIsolationAfterUncommitted: a group has delivered uncommitted records before, and has not finished them.
func TestQueue_DefaultIsolationAfterUncommitted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, ctx := newRestartable(t, 1, oncelog.Options{}), t.Context()
		begin := func(id string) *oncelog.Txn {
			tx := must(newProducer(t, s.Store, oncelog.ProducerOptions{TransactionalID: id}).Begin(ctx))
			must(must(tx.Send(ctx, "t", oncelog.Message{Value: []byte(id)})).Wait(ctx))
			return tx
		}
		check(begin("aborted").Abort(ctx))
		ongoing := begin("ongoing")
		q := newQueue(t, s.Store, oncelog.QueueOptions{Isolation: oncelog.ReadUncommitted})
		check(q.Release(ctx, wantDeliveries(t, q, "aborted#1", "ongoing#1")...))
		check(q.Close(ctx))
		q = newQueue(t, s.Store, oncelog.QueueOptions{})
		wantDeliveries(t, q)
		check(ongoing.Commit(ctx))
		check(q.Accept(ctx, wantDeliveries(t, q, "ongoing#2")...))
		if backlog := must(s.QueueBacklog(ctx, "g", "t")); backlog != 0 {
			t.Errorf("the backlog is %d", backlog)
		}
	})
}

// TestRunPool_DefaultLetters: several pools of two groups start at once, and each group's failed jobs are kept once.
func TestRunPool_DefaultLetters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newRestartable(t, 2, oncelog.Options{Logger: slog.New(slog.DiscardHandler)})
		ctx, stop := context.WithTimeout(t.Context(), 2*time.Minute)
		defer stop()
		results := make(chan error)
		for _, group := range []string{"g", "g", "h", "h"} {
			o := oncelog.PoolOptions{Queue: oncelog.QueueOptions{Group: group, Topic: "t"}, Workers: 2}
			go func() {
				results <- s.RunPool(ctx, o, func(context.Context, *oncelog.Delivery, *oncelog.Txn) error { return errors.New("down") })
			}()
		}
		time.Sleep(time.Second)
		if _, exists := s.TopicConfig("t.failed"); exists {
			t.Error("idle pools have created a topic")
		}
		mustAppend(t, s.Store, partition(0), "a")
		mustAppend(t, s.Store, partition(1), "b")
		for range 4 {
			check(<-results)
		}
		s.crash()
		wantLettersIn(t, s.Store, "t.failed", "a", "a", "b", "b")
	})
}

// TestQueue_DefaultLettersOfEachTopic: one group reads several topics, among them those with its own letters.
func TestQueue_DefaultLettersOfEachTopic(t *testing.T) {
	s := newRestartable(t, 1, oncelog.Options{})
	mustAppend(t, s.Store, partition(0), "a", "b")
	check(rejectOne(t, s.Store, plainQueue))
	open := newQueue(t, s.Store, oncelog.QueueOptions{})
	check(rejectOne(t, s.Store, oncelog.QueueOptions{Group: "g", Topic: "t.failed"}))
	wantLettersIn(t, s.Store, "t.failed", "a")
	wantLettersIn(t, s.Store, "t.failed.failed", "a")

	check(open.Close(t.Context()))
	named := oncelog.QueueOptions{Group: "g", Topic: "t", DeadLetterTopic: "dead"}
	newQueue(t, s.Store, named)
	check(rejectOne(t, s.Store, plainQueue))
	check(rejectOne(t, s.Store, oncelog.QueueOptions{Group: "g", Topic: "dead"}))
	wantLettersIn(t, s.Store, "dead", "b")
	wantLettersIn(t, s.Store, "dead.failed", "b")
}

func TestQueue_DefaultLetterTopicIsUnfit(t *testing.T) {
	s, ctx := newRestartable(t, 1, oncelog.Options{}), t.Context()
	long := strings.Repeat("x", 243)
	for _, name := range []string{long, long[1:], "u", "u_failed"} {
		check(s.CreateTopic(ctx, name, oncelog.TopicConfig{}))
	}
	check(s.CreateTopic(ctx, "t.failed", oncelog.TopicConfig{Cleanup: oncelog.CleanupCompact}))
	for _, topic := range []string{long, "u", "t"} {
		_, err := s.NewQueue(ctx, oncelog.QueueOptions{Group: "g", Topic: topic})
		if !errors.Is(err, oncelog.ErrInvalidOptions) || !strings.Contains(err.Error(), "set DeadLetterTopic") {
			t.Errorf("%.9s: got %v", topic, err)
		}
		check(must(s.NewQueue(ctx, oncelog.QueueOptions{Group: "g", Topic: topic, DeadLetterTopic: "dead"})).Close(ctx))
	}
	mustAppend(t, s.Store, oncelog.TopicPartition{Topic: long[1:]}, "a")
	check(rejectOne(t, s.Store, oncelog.QueueOptions{Group: "g", Topic: long[1:]}))
	wantLettersIn(t, s.Store, long[1:]+".failed", "a")
}

func TestQueue_DefaultLetterTopicHasEvents(t *testing.T) {
	s, ctx := newRestartable(t, 1, oncelog.Options{Manual: true}), t.Context()
	check(s.CreateTopic(ctx, "t.failed", oncelog.TopicConfig{Partitions: 2}))
	mustAppend(t, s.Store, partition(0), "job")
	q := newQueue(t, s.Store, oncelog.QueueOptions{}) // The topic is still empty.
	mustAppend(t, s.Store, oncelog.TopicPartition{Topic: "t.failed", Index: 1}, "event")
	check(q.Reject(ctx, tryReceive(t, q)))
	wantIs(t, q.Close(ctx), oncelog.ErrInvalidOptions)

	_, err := s.NewQueue(ctx, plainQueue)
	wantIs(t, err, oncelog.ErrInvalidOptions)
	wantMentions(t, err, "no dead letters", "set DeadLetterTopic")
	check(newQueue(t, s.Store, oncelog.QueueOptions{DeadLetterTopic: "dead"}).Close(ctx))
	wantLettersIn(t, s.Store, "t.failed", "event")
	wantLettersIn(t, s.Store, "dead", "job")
}

// TestQueue_DefaultLetterTopicChanges: a deleted topic is created again, and the letters wait while it is compacted.
func TestQueue_DefaultLetterTopicChanges(t *testing.T) {
	s, ctx := newRestartable(t, 1, oncelog.Options{Manual: true}), t.Context()
	mustAppend(t, s.Store, partition(0), "a", "b", "c")
	q := newQueue(t, s.Store, oncelog.QueueOptions{})
	for _, job := range []string{"a", "b"} {
		check(q.Reject(ctx, tryReceive(t, q)))
		s.Work(ctx)
		wantLettersIn(t, s.Store, "t.failed", job)
		check(s.DeleteTopic(ctx, "t.failed"))
	}
	check(s.CreateTopic(ctx, "t.failed", oncelog.TopicConfig{Cleanup: oncelog.CleanupCompact}))
	check(q.Reject(ctx, tryReceive(t, q)))
	wantIs(t, q.Close(ctx), oncelog.ErrInvalidOptions)
	s.crash()
	check(s.ChangeTopic(ctx, "t.failed", replace.With(oncelog.TopicConfig{})))
	check(newQueue(t, s.Store, oncelog.QueueOptions{}).Close(ctx))
	wantLettersIn(t, s.Store, "t.failed", "c")
}

func TestQueue_DefaultLettersOnFullDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, ctx := newRestartable(t, 1, oncelog.Options{}), t.Context()
		mustAppend(t, s.Store, partition(0), "a")
		q := newQueue(t, s.Store, oncelog.QueueOptions{})
		job := must(q.Receive(ctx))
		s.mem.SetCapacity(1)
		check(q.Reject(ctx, job))
		time.Sleep(time.Minute)
		if backlog := must(s.QueueBacklog(ctx, "g", "t")); backlog != 1 {
			t.Errorf("the backlog is %d while the letter cannot be written", backlog)
		}
		s.mem.SetCapacity(1 << 40)
		time.Sleep(time.Minute)
		wantLettersIn(t, s.Store, "t.failed", "a")
	})
}

// TestQueue_DefaultLettersExpire: a letter stays as long as a new job would, even if later letters follow it.
func TestQueue_DefaultLettersExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newRestartable(t, 1, oncelog.Options{})
		check(s.ChangeTopic(t.Context(), "t", replace.With(oncelog.TopicConfig{Cleanup: oncelog.CleanupDelete, RetentionAge: time.Hour})))
		fail := func(job string, age time.Duration) {
			p := newProducer(t, s.Store, oncelog.ProducerOptions{})
			must(p.SendAndWait(t.Context(), "t", oncelog.Message{Value: []byte(job)}))
			time.Sleep(age)
			check(rejectOne(t, s.Store, plainQueue))
		}
		fail("a", 50*time.Minute)
		fail("b", 50*time.Minute)
		wantLettersIn(t, s.Store, "t.failed", "a", "b")
		fail("c", 50*time.Minute)
		fail("d", 50*time.Minute)
		wantLettersIn(t, s.Store, "t.failed", "c", "d")
	})
}

func TestQueue_DefaultLetterTopicConfig(t *testing.T) {
	const both = oncelog.CleanupDelete | oncelog.CleanupCompact
	large := rand.Text()
	for len(large) < 5000 {
		large += rand.Text()
	}
	for _, c := range []struct{ jobs, letters oncelog.TopicConfig }{
		{oncelog.TopicConfig{Cleanup: oncelog.CleanupCompact, Extra: "own", TimestampBeforeMax: time.Hour}, oncelog.TopicConfig{}},
		{oncelog.TopicConfig{Cleanup: both, RetentionBytes: 1 << 20}, oncelog.TopicConfig{Cleanup: oncelog.CleanupDelete, RetentionBytes: 2 << 20}},
		{oncelog.TopicConfig{Cleanup: both, RetentionBytes: math.MaxInt64}, oncelog.TopicConfig{Cleanup: oncelog.CleanupDelete, RetentionBytes: math.MaxInt64 - 1}},
		{ // A client can set this age, and a program cannot.
			oncelog.TopicConfig{Cleanup: both, RetentionAge: 432432 * time.Millisecond},
			oncelog.TopicConfig{Cleanup: oncelog.CleanupDelete, RetentionAge: 432432 * time.Millisecond, SegmentAge: 432432 * time.Millisecond},
		},
		{oncelog.TopicConfig{SegmentBytes: 1000}, oncelog.TopicConfig{SegmentBytes: 1000}}, // The letter exceeds a segment.
	} {
		s, ctx := newRestartable(t, 2, oncelog.Options{}), t.Context()
		must(newProducer(t, s.Store, oncelog.ProducerOptions{}).SendAndWait(ctx, "t", oncelog.Message{Value: []byte(large)}))
		check(owner.Inside(s.Store).Catalog().AlterTopic(ctx, "t", catalog.TopicConfig(c.jobs)))
		check(rejectOne(t, s.Store, plainQueue))
		wantLettersIn(t, s.Store, "t.failed", large)
		if got, _ := s.TopicConfig("t.failed"); got != c.letters {
			t.Errorf("jobs with %+v\nhave letters with %+v,\nwant %+v", c.jobs, got, c.letters)
		}
	}
}

// TestQueue_DefaultLettersOfTieredTopic: the job is only in the bucket, and its letter will go there too.
func TestQueue_DefaultLettersOfTieredTopic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newReadBed(t)
		mustAppend(t, k.Store, partition(0), "first")
		for range 30 {
			mustAppend(t, k.Store, partition(0), "later")
		}
		k.offload()
		check(rejectOne(t, k.Store, plainQueue))
		wantLettersIn(t, k.Store, "t.failed", "first")
		if c, _ := k.TopicConfig("t.failed"); !c.Tiered || c.LocalRetentionBytes != 1200 {
			t.Errorf("the letters have %+v", c)
		}
	})
}
