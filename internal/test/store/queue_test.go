package store

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/test/replace"
	"github.com/oncelog/oncelog/internal/tier/membucket"
)

// newQueue returns a queue of the group "g" for the topic "t".
func newQueue(t testing.TB, s *oncelog.Store, o oncelog.QueueOptions) *oncelog.Queue {
	t.Helper()
	o.Group, o.Topic = "g", "t"
	q, err := s.NewQueue(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { q.Close(context.Background()) })
	return q
}

// wantDeliveries receives records until none arrives for a while, and compares them as "value#count", sorted. It
// must be called in a synctest bubble.
func wantDeliveries(t *testing.T, q *oncelog.Queue, want ...string) (all []*oncelog.Delivery) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
	defer cancel()
	var got []string
	for {
		d, err := q.Receive(ctx)
		if errors.Is(err, context.DeadlineExceeded) {
			break
		}
		if err != nil {
			t.Fatal(err)
		}
		all, got = append(all, d), append(got, fmt.Sprintf("%s#%d", d.Value, d.Count))
	}
	if slices.Sort(got); !slices.Equal(got, want) {
		t.Fatalf("received %v, want %v", got, want)
	}
	return all
}

func wantIs(t *testing.T, err, want error) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Errorf("got %v, want %v", err, want)
	}
}

func TestNewQueue_Refused(t *testing.T) {
	s := newStore(t, 1, oncelog.Options{})
	newQueue(t, s, oncelog.QueueOptions{DeliveryLimit: 3})
	check(s.Groups().Commit(t.Context(), "consumers", []oncelog.OffsetCommit{oncelog.OffsetOf(partition(0), 0)}, oncelog.CommitOptions{}))
	for _, c := range []struct {
		o    oncelog.QueueOptions
		want error
	}{
		{oncelog.QueueOptions{Topic: "t"}, oncelog.ErrInvalidOptions},
		{oncelog.QueueOptions{Group: "h"}, oncelog.ErrInvalidOptions},
		{oncelog.QueueOptions{Group: "h", Topic: "t", Isolation: 3}, oncelog.ErrInvalidOptions},
		{oncelog.QueueOptions{Group: "h", Topic: "t", LockTimeout: 30}, oncelog.ErrInvalidOptions},
		{oncelog.QueueOptions{Group: "h", Topic: "t", DeliveryLimit: 1 << 15}, oncelog.ErrInvalidOptions},
		{oncelog.QueueOptions{Group: "h", Topic: "t", DeadLetterTopic: "t"}, oncelog.ErrInvalidOptions},
		{oncelog.QueueOptions{Group: "h", Topic: "t", Start: oncelog.AtOffset(1)}, oncelog.ErrInvalidOptions},
		{oncelog.QueueOptions{Group: "h", Topic: "t", Start: oncelog.AtOffset(-1)}, oncelog.ErrInvalidOptions},
		{oncelog.QueueOptions{Group: "g", Topic: "t", DeliveryLimit: 4}, oncelog.ErrInvalidOptions},
		{oncelog.QueueOptions{Group: "h", Topic: "t", DeadLetterTopic: "none"}, oncelog.ErrUnknownPartition},
		{oncelog.QueueOptions{Group: "h", Topic: "none"}, oncelog.ErrUnknownPartition},
		{oncelog.QueueOptions{Group: "h", Topic: "__consumer_offsets"}, oncelog.ErrInternalTopic},
		{oncelog.QueueOptions{Group: "consumers", Topic: "t"}, oncelog.ErrInvalidGroup},
		{oncelog.QueueOptions{Group: strings.Repeat("g", 1<<15), Topic: "t"}, oncelog.ErrInvalidGroup},
	} {
		if _, err := s.NewQueue(t.Context(), c.o); !errors.Is(err, c.want) {
			t.Errorf("%.200v: got %.200v, want %v", c.o, err, c.want)
		}
	}
}

// TestQueue_Start: Start applies only while the group has no progress, and not to partitions that are added later.
func TestQueue_Start(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStore(t, 1, oncelog.Options{})
		mustAppend(t, s, partition(0), "old")
		check(newQueue(t, s, oncelog.QueueOptions{Start: oncelog.Latest()}).Close(t.Context()))
		mustAppend(t, s, partition(0), "a")
		q := newQueue(t, s, oncelog.QueueOptions{Start: oncelog.Latest()})
		go func() { // while Receive waits
			time.Sleep(time.Millisecond)
			check(s.AddPartitions(t.Context(), "t", 2))
			mustAppend(t, s, partition(1), "b")
		}()
		wantDeliveries(t, q, "a#1", "b#1")
	})
}

// TestQueue_Records: deliveries equal what a reader returns, also from compressed batches that are larger than a
// read and than the limit of locks, and they stay valid.
func TestQueue_Records(t *testing.T) {
	s := newStore(t, 2, oncelog.Options{})
	p := newProducer(t, s, oncelog.ProducerOptions{Compression: batch.CodecLZ4, BatchBytes: 300 << 10, Linger: time.Hour})
	const records = 6000
	for i := range records {
		m := oncelog.Message{Key: fmt.Append(nil, i), Value: fmt.Appendf(nil, "%0100d", i)}
		switch i % 100 {
		case 1:
			m.Value, m.Headers = nil, []batch.RecordHeader{{Key: "h", Value: m.Key}}
		case 2:
			m.Key, m.Value = nil, []byte{}
		}
		must(p.Send(t.Context(), "t", m))
	}
	check(p.Flush(t.Context()))
	describe := func(r *oncelog.Record) string {
		return fmt.Sprint(r.TopicPartition, r.Offset, r.Timestamp, r.Key == nil, string(r.Key), r.Value == nil, string(r.Value), r.Headers)
	}
	q := newQueue(t, s, oncelog.QueueOptions{})
	_, err := q.Poll(t.Context(), 0)
	wantIs(t, err, oncelog.ErrInvalidOptions)
	var all []*oncelog.Delivery
	for len(all) < records {
		some := must(q.Poll(t.Context(), 500))
		if len(some) > 500 {
			t.Fatalf("Poll returns %d records", len(some))
		}
		check(q.Accept(t.Context(), some...))
		all = append(all, some...)
	}
	got := map[string]bool{}
	for _, d := range all {
		got[describe(&d.Record)] = true
	}
	for r, err := range newReader(t, s, oncelog.ReaderOptions{Topic: "t"}).Records(t.Context()) {
		if check(err); !got[describe(r)] {
			t.Fatalf("%s was not delivered", describe(r))
		}
	}
}

// TestQueue_Compacted: offsets that compaction has removed, also inside a batch, are not delivered.
func TestQueue_Compacted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStore(t, 1, oncelog.Options{})
		check(s.ChangeTopic(t.Context(), "t", replace.With(oncelog.TopicConfig{Cleanup: oncelog.CleanupCompact})))
		p := newProducer(t, s, oncelog.ProducerOptions{})
		for _, values := range [][]string{{"x1"}, {"a1", "x2", "b1", "x3"}, {"x4"}, {"x5"}} {
			for _, v := range values {
				must(p.Send(t.Context(), "t", message(v[:1], v)))
			}
			check(p.Flush(t.Context()))
		}
		must(s.Compact(t.Context(), partition(0), oncelog.CompactOptions{Active: true}))
		q := newQueue(t, s, oncelog.QueueOptions{})
		check(q.Accept(t.Context(), wantDeliveries(t, q, "a1#1", "b1#1", "x5#1")...))
		time.Sleep(time.Minute)
		wantDeliveries(t, q)
	})
}

// TestQueue_LockTimeout: an expired lock wakes a waiting worker, a renewed one does not, and the worker that lost
// its lock cannot acknowledge the record although the same queue holds it again.
func TestQueue_LockTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStore(t, 1, oncelog.Options{})
		mustAppend(t, s, partition(0), "a", "b")
		q := newQueue(t, s, oncelog.QueueOptions{LockTimeout: 10 * time.Second})
		began, held := time.Now(), wantDeliveries(t, q, "a#1", "b#1")
		check(q.Renew(t.Context(), held[0]))
		again := must(q.Receive(t.Context()))
		if took := time.Since(began); string(again.Value) != "b" || again.Count != 2 || took < 10*time.Second || took >= 12*time.Second {
			t.Errorf("%s is delivered with the count %d after %v", again.Value, again.Count, took)
		}
		wantIs(t, q.Accept(t.Context(), held...), oncelog.ErrLockExpired)
		check(q.Accept(t.Context(), held[0])) // the call can be repeated
		wantIs(t, q.Release(t.Context(), held[0]), oncelog.ErrLockExpired)
		check(q.Release(t.Context(), again))
		wantDeliveries(t, q, "b#3")
	})
}

// TestQueue_DeadLetters: a record that fails for ever, and a rejected one, are copied once and not delivered again.
func TestQueue_DeadLetters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStore(t, 1, oncelog.Options{})
		check(s.CreateTopic(t.Context(), "dead", oncelog.TopicConfig{}))
		mustAppend(t, s, partition(0), "a", "b")
		q := newQueue(t, s, oncelog.QueueOptions{DeliveryLimit: 2, DeadLetterTopic: "dead"})
		held := wantDeliveries(t, q, "a#1", "b#1")
		check(errors.Join(q.Reject(t.Context(), held[0]), q.Release(t.Context(), held[1])))
		check(q.Release(t.Context(), wantDeliveries(t, q, "b#2")...))
		wantDeliveries(t, q)
		var letters []string
		for r, err := range newReader(t, s, oncelog.ReaderOptions{Topic: "dead", Isolation: oncelog.ReadCommitted}).Records(t.Context()) {
			check(err)
			letters = append(letters, string(r.Value))
		}
		if !slices.Equal(letters, []string{"a", "b"}) {
			t.Errorf("the dead letters are %v", letters)
		}
	})
}

// TestQueue_Ends: waiting workers return when their queue, its topic or the store goes away.
func TestQueue_Ends(t *testing.T) {
	for name, c := range map[string]struct {
		end             func(context.Context, *oncelog.Store, *oncelog.Queue) error
		receive, accept error
	}{
		"queue": {func(ctx context.Context, _ *oncelog.Store, q *oncelog.Queue) error { return q.Close(ctx) }, oncelog.ErrClosed, oncelog.ErrClosed},
		"store": {func(ctx context.Context, s *oncelog.Store, _ *oncelog.Queue) error { return s.Close(ctx) }, oncelog.ErrClosed, oncelog.ErrClosed},
		"topic": {func(ctx context.Context, s *oncelog.Store, _ *oncelog.Queue) error {
			return errors.Join(s.DeleteTopic(ctx, "t"), s.CreateTopic(ctx, "t", oncelog.TopicConfig{}))
		}, oncelog.ErrUnknownPartition, oncelog.ErrLockExpired},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newStore(t, 1, oncelog.Options{})
				mustAppend(t, s, partition(0), "a")
				q := newQueue(t, s, oncelog.QueueOptions{})
				held, ended := must(q.Receive(t.Context())), make(chan error, 3)
				for range cap(ended) {
					go func() {
						_, err := q.Receive(t.Context())
						ended <- err
					}()
				}
				synctest.Wait()
				check(c.end(t.Context(), s, q))
				for range cap(ended) {
					wantIs(t, <-ended, c.receive)
				}
				wantIs(t, q.Accept(t.Context(), held), c.accept)
				check(q.Close(t.Context()))
				switch name {
				case "queue":
					wantDeliveries(t, newQueue(t, s, oncelog.QueueOptions{}), "a#1")
				case "topic":
					mustAppend(t, s, partition(0), "new")
					wantDeliveries(t, newQueue(t, s, oncelog.QueueOptions{}), "new#1")
				}
			})
		})
	}
}

func TestQueue_ForeignDelivery(t *testing.T) {
	s, other := newStore(t, 1, oncelog.Options{}), newStore(t, 1, oncelog.Options{})
	mustAppend(t, other, partition(0), "a")
	q, p := newQueue(t, s, oncelog.QueueOptions{}), newProducer(t, s, oncelog.ProducerOptions{TransactionalID: "id"})
	for _, d := range []*oncelog.Delivery{nil, {}, must(newQueue(t, other, oncelog.QueueOptions{}).Receive(t.Context()))} {
		wantIs(t, q.Accept(t.Context(), d), oncelog.ErrInvalidOptions)
		tx := must(p.Begin(t.Context()))
		wantIs(t, tx.Accept(t.Context(), d), oncelog.ErrInvalidOptions)
		wantIs(t, tx.Commit(t.Context()), oncelog.ErrAbortNeeded)
		check(tx.Abort(t.Context()))
	}
}

// TestQueue_Tiered: a queue delivers the committed records from the bucket, and a bucket that hangs does not keep
// it from its other partitions.
func TestQueue_Tiered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newReadBed(t)
		k.transact(rand.New(rand.NewPCG(1, 1)), 60)
		k.offload()
		k.reopen()
		q := newQueue(t, k.Store, oncelog.QueueOptions{})
		resume := make(chan struct{})
		k.bucket.SetFaults(func(membucket.Request) membucket.Fault { return membucket.Fault{Hold: resume} })
		time.AfterFunc(time.Second, func() { mustAppend(t, k.Store, partition(1), "local") })
		check(q.Accept(t.Context(), wantDeliveries(t, q, "local#1")...))
		close(resume)
		for _, want := range k.want(oncelog.ReadCommitted) {
			d := must(q.Receive(t.Context()))
			if check(q.Accept(t.Context(), d)); string(d.Value) != want {
				t.Fatalf("received %s, want %s", d.Value, want)
			}
		}
	})
}
