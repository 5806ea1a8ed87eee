package store

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/txn"
)

// TestClock_JumpsBetweenRuns opens a store repeatedly with a clock that jumps forward and back.
// Nothing must expire, and the producer must continue.
func TestClock_JumpsBetweenRuns(t *testing.T) {
	mem, start := oncelog.NewMemFS(), time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	producer := batch.Producer{ID: 1}
	const day = 24 * time.Hour
	for run, jump := range []time.Duration{0, 8 * day, -9 * day, 400 * day, -800 * day, 0, 30 * day} {
		now := start.Add(jump)
		s, err := oncelog.Open("d", oncelog.Options{FS: mem, Manual: true, Now: func() time.Time { return now }})
		if err != nil {
			t.Fatal(err)
		}
		if run == 0 {
			if err := s.CreateTopic(t.Context(), "orders", oncelog.TopicConfig{Cleanup: oncelog.CleanupDelete, RetentionAge: 7 * day, SegmentBytes: 256}); err != nil {
				t.Fatal(err)
			}
		}
		s.Work(t.Context())
		o := batch.Plain
		o.Producer, o.BaseSequence = producer, int32(run)
		var w batch.Builder
		w.Reset(nil, o)
		w.Add(now.UnixMilli(), nil, []byte("v"))
		b, err := w.Finish()
		if err != nil {
			t.Fatal(err)
		}
		if a, err := s.Append(t.Context(), ordersTP, b, oncelog.AppendOptions{}); err != nil || a.BaseOffset != int64(run) {
			t.Errorf("run %d, %v: %+v, %v", run, jump, a, err)
		}
		s.Work(t.Context())
		l, err := owner.Inside(s).Log(ordersTP)
		if err != nil {
			t.Fatal(err)
		}
		if f := l.Frontiers(); f.LogStart != 0 {
			t.Errorf("run %d, %v: the log starts at %d", run, jump, f.LogStart)
		}
		if err := s.Close(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
}

// clockBed is a store whose clock a test sets, with a producer, a transactional id and a group.
type clockBed struct {
	t     *testing.T
	mem   *oncelog.MemFS
	right time.Time
	wrong time.Duration // how far the clock of the store is ahead of the right time
	store *oncelog.Store
	sent  int32 // the number of batches
}

func newClockBed(t *testing.T) *clockBed {
	b := &clockBed{t: t, mem: oncelog.NewMemFS(), right: time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)}
	b.boot(0)
	t.Cleanup(func() { check(b.store.Close(context.Background())) })
	check(b.store.CreateTopic(t.Context(), ordersTP.Topic, oncelog.TopicConfig{}))
	must(b.store.Transactions().InitProducerID(t.Context(), "once", txn.InitOptions{Timeout: time.Minute}))
	b.commit()
	return b
}

func (b *clockBed) commit() {
	check(b.store.Groups().Commit(b.t.Context(), "once", []oncelog.OffsetCommit{oncelog.OffsetOf(ordersTP, 1)}, oncelog.CommitOptions{}))
}

// boot starts the store again a minute later, with a clock that is wrong by some time.
func (b *clockBed) boot(wrong time.Duration) {
	if b.store != nil {
		check(b.store.Close(b.t.Context()))
	}
	b.right = b.right.Add(time.Minute)
	b.wrong = wrong
	now := func() time.Time { return b.right.Add(b.wrong) }
	b.store = must(oncelog.Open("d", oncelog.Options{FS: b.mem, Manual: true, Now: now, OffsetsRetention: 7 * 24 * time.Hour}))
}

// send appends a batch of the producer. Its offset must be its sequence, also if it is a retry.
func (b *clockBed) send(sequence int32) {
	b.t.Helper()
	var w batch.Builder
	w.Reset(nil, batch.BuilderOptions{Producer: batch.Producer{ID: 1000}, BaseSequence: sequence, LeaderEpoch: batch.None})
	w.Add(b.right.UnixMilli(), nil, []byte("v"))
	a := must(b.store.Append(b.t.Context(), ordersTP, must(w.Finish()), oncelog.AppendOptions{}))
	if a.BaseOffset != int64(sequence) {
		b.t.Fatalf("the batch with sequence %d has offset %d", sequence, a.BaseOffset)
	}
}

func (b *clockBed) sendNext() {
	b.send(b.sent)
	b.sent++
}

// checkNothingExpires removes what is too old, and then retries the last batch.
func (b *clockBed) checkNothingExpires() {
	b.t.Helper()
	ctx := b.t.Context()
	b.store.Work(ctx)
	must(owner.Inside(b.store).Log(ordersTP)).ExpireProducers()
	must(b.store.Groups().Expire(ctx))
	if got := must(b.store.Groups().Fetch(ctx, nil, "once", []oncelog.TopicPartition{ordersTP}, true)); got[0].Offset != 1 {
		b.t.Fatalf("the offset has expired: %+v", got)
	}
	if _, err := b.store.Transactions().Describe(ctx, "once"); err != nil {
		b.t.Fatalf("the transactional id: %v", err)
	}
	b.send(b.sent - 1)
}

func TestClock_WrongAndThenCorrected(t *testing.T) {
	const day = 24 * time.Hour
	const to1970 = -(57*365 + 14) * day
	for _, wrong := range []time.Duration{to1970, -2 * day, 2 * day, 400 * day} {
		// Each correction looks like a gap, and ten gaps would add up to any age.
		t.Run(fmt.Sprint("at every boot by ", wrong), func(t *testing.T) {
			b := newClockBed(t)
			b.sendNext()
			for range 12 {
				b.boot(wrong)
				b.checkNothingExpires()
				b.wrong = 0
				b.checkNothingExpires()
			}
		})
		t.Run(fmt.Sprint("during one append by ", wrong), func(t *testing.T) {
			b := newClockBed(t)
			b.wrong = wrong
			b.sendNext()
			b.wrong = 0
			b.checkNothingExpires()
		})
		t.Run(fmt.Sprint("during one commit by ", wrong), func(t *testing.T) {
			b := newClockBed(t)
			b.sendNext()
			b.wrong = wrong
			b.commit()
			b.wrong = 0
			b.checkNothingExpires()
		})
		t.Run(fmt.Sprint("again and again by ", wrong), func(t *testing.T) {
			b := newClockBed(t)
			b.sendNext()
			for range 12 {
				b.wrong = wrong
				b.checkNothingExpires()
				b.wrong = 0
				b.checkNothingExpires()
			}
		})
	}
}
