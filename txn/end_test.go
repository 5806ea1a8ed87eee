package txn

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/log"
)

// slowFlushes are participants whose barriers take a minute, except for a number of fast ones.
type slowFlushes struct {
	*bed
	fast atomic.Int32
}

func (s *slowFlushes) Barrier(ctx context.Context, _, _ []topic.Partition) error {
	if s.fast.Add(-1) >= 0 {
		return nil
	}
	select {
	case <-time.After(time.Minute):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// The second barrier of a commit follows the decision, and the third one the markers.
func TestEnd_ContextEndsTheWaitsAfterTheDecision(t *testing.T) {
	for _, fast := range []int32{1, 2} {
		synctest.Test(t, func(t *testing.T) {
			b := newLive(t, Options{})
			b.c.Close()
			slow := &slowFlushes{bed: b}
			slow.fast.Store(100)
			c, err := Open(ctx, b.o, slow)
			if b.c = c; err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			p := b.init("x")
			b.mustSend("x", p, part("t", 0), 0, 1)
			slow.fast.Store(fast)
			brief, cancel := context.WithTimeout(ctx, time.Second)
			defer cancel()
			began := time.Now()
			_, err = c.End(brief, "x", p, EndOptions{Commit: true, TV2: true})
			if b.want(err, ErrOutcomeUnknown, "commit"); time.Since(began) != time.Second {
				t.Errorf("End returned after %v, but its context ended after a second", time.Since(began))
			}
			time.Sleep(3 * time.Minute)
			if f := b.logs[part("t", 0)].Frontiers(); b.state("x") != CompleteCommit || f.LastStable != 2 || f.LogEnd != 2 {
				t.Errorf("the transaction is %s, and its partition has %+v; want the record and one marker", b.state("x"), f)
			}
		})
	}
}

// withJournal is a store whose journal can fail.
type withJournal struct {
	*bed
	err error
}

func (s *withJournal) JournalErr() error { return s.err }

// A commit waits for a partition that can still be repaired, but not after the journal has failed.
func TestEnd_JournalFailsBeforeMarkers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBed(t, Options{})
		store := &withJournal{bed: b}
		b.c.p = store
		p := b.init("x")
		b.mustSend("x", p, part("t", 0), 0, 1)
		b.broken[part("t", 0)] = errors.New("the partition has failed")
		limited, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		ended := make(chan error, 1)
		go func() {
			_, err := b.c.End(limited, "x", p, EndOptions{Commit: true, TV2: true})
			ended <- err
		}()
		synctest.Wait()
		if len(ended) > 0 {
			t.Fatalf("End has not waited for the partition: %v", <-ended)
		}

		store.err = errors.New("the journal has failed")
		b.c.Work(t.Context())
		err := <-ended
		b.want(err, ErrOutcomeUnknown, "end")
		b.want(err, store.err, "end")
		_, err = b.c.InitProducerID(limited, "x", InitOptions{Wait: true})
		b.want(err, store.err, "init")
	})
}

// TestLateBatch: the coordinator accepts a batch for the transaction, and the transaction
// ends before the batch is appended. The log must refuse the batch, because it would
// begin a transaction that no request ends.
func TestLateBatch(t *testing.T) {
	ends := map[string]func(b *bed, p batch.Producer, tv2 bool){
		"aborted": func(b *bed, p batch.Producer, tv2 bool) {
			_, err := b.c.End(ctx, "x", p, EndOptions{TV2: tv2})
			b.want(err, nil, "abort")
		},
		"committed": func(b *bed, p batch.Producer, tv2 bool) {
			_, err := b.c.End(ctx, "x", p, EndOptions{TV2: tv2, Commit: true})
			b.want(err, nil, "commit")
		},
		"timed out":             func(b *bed, _ batch.Producer, _ bool) { b.sleep(2 * time.Minute) },
		"of a newer producer":   func(b *bed, _ batch.Producer, _ bool) { b.init("x") },
		"aborted by hand":       func(b *bed, _ batch.Producer, _ bool) { b.want(b.c.Abort(ctx, "x"), nil, "abort by hand") },
		"ended, and one begins": func(b *bed, p batch.Producer, _ bool) { b.mustSend("x", b.mustEnd("x", p, true), part("t", 1), 0, 1) },
	}
	for name, end := range ends {
		for _, tv2 := range []bool{false, true} {
			for _, first := range []bool{false, true} { // whether it is the producer's first batch in the partition
				b := newBed(t, Options{})
				p, l := b.init("x"), b.logs[part("t", 0)]
				if !first {
					b.mustSend("x", p, part("t", 0), 0, 1)
					p = b.mustEnd("x", p, true)
				}
				list := []topic.Partition{part("t", 0)}
				if !tv2 {
					b.want(b.c.AddPartitions(ctx, "x", p, list), nil, "add")
				}
				guard, needed, err := l.Guard(p, 0, tv2)
				if err != nil || !needed {
					t.Fatalf("needed %t, %v", needed, err)
				}
				if tv2 {
					b.want(b.c.Enlist(ctx, "x", p, list), nil, "enlist")
				} else {
					b.want(b.c.Verify(ctx, "x", p, list), nil, "verify")
				}
				end(b, p, tv2)
				before := l.Frontiers()
				if err := b.write(l, p, 0, 1, log.AppendOptions{Guard: guard}); err == nil {
					t.Errorf("%s, version 2 %t, first %t: the late batch is taken", name, tv2, first)
				}
				if f := l.Frontiers(); f != before || f.LastStable != f.LogEnd || len(l.Ongoing()) > 0 {
					t.Errorf("%s, version 2 %t, first %t: %+v, then %+v", name, tv2, first, before, f)
				}
			}
		}
	}
}
