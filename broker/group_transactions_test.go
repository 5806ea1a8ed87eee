package broker_test

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/oncelog/oncelog/broker"
	"github.com/oncelog/oncelog/internal/test/sample"
)

// bill consumes orders and makes one bill of each, in transactions, until ctx ends.
func bill(ctx context.Context, t *testing.T, b *broker.Broker, id string, protocol []kgo.Opt) {
	s, err := kgo.NewGroupTransactSession(append([]kgo.Opt{
		kgo.SeedBrokers(b.Addr()), kgo.TransactionalID(id), kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("orders"),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.FetchMaxWait(50 * time.Millisecond),
		kgo.HeartbeatInterval(50 * time.Millisecond), kgo.SessionTimeout(time.Second), kgo.RebalanceTimeout(5 * time.Second), kgo.DefaultProduceTopic("bills"),
	}, protocol...)...)
	if err != nil {
		t.Error(err)
		return
	}
	defer s.Close()
	for ctx.Err() == nil {
		polling, cancel := context.WithTimeout(ctx, 200*time.Millisecond)
		fetches := s.PollFetches(polling)
		cancel()
		if fetches.NumRecords() == 0 {
			continue
		}
		if err := s.Begin(); err != nil {
			t.Error(err)
			return
		}
		failed := kgo.AbortingFirstErrPromise(s.Client())
		fetches.EachRecord(func(r *kgo.Record) { s.Produce(context.Background(), &kgo.Record{Value: r.Value}, failed.Promise()) })
		// An error aborts the transaction, and the session reads its records again.
		ending, cancel := context.WithTimeout(context.Background(), 20*time.Second)
		_, err := s.End(ending, kgo.TransactionEndTry(failed.Err() == nil))
		if cancel(); err != nil {
			t.Log(id, err)
		}
	}
}

// TestGroup_Transactions: consumers come and go, and the broker restarts, while they turn orders
// into bills; there is one bill of each order.
func TestGroup_Transactions(t *testing.T) {
	sample.Slow(t)
	for name, protocol := range protocols {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir, o := t.TempDir(), quick()
			b := start(t, dir, o)
			create(t, b, "orders", 4)
			create(t, b, "bills", 2)
			o.Listen = b.Addr()
			var working sync.WaitGroup
			ctx, done := context.WithCancel(t.Context())
			defer func() { done(); working.Wait() }()
			early, leave := context.WithCancel(ctx)
			defer leave()
			working.Go(func() { bill(early, t, b, "a", protocol) })
			working.Go(func() { bill(ctx, t, b, "b", protocol) })
			produceTo(t, b, "orders", 0, 100)
			working.Go(func() { bill(ctx, t, b, "c", protocol) })
			produceTo(t, b, "orders", 100, 200)
			leave()
			stop(t, b)
			again := start(t, dir, o)
			produceTo(t, again, "orders", 200, 300)

			bills := map[string]int{}
			reader := connect(t, again, kgo.ConsumeTopics("bills"), kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
			for end := time.Now().Add(30 * time.Second); len(bills) < 300 && time.Now().Before(end); {
				polling, cancel := context.WithTimeout(t.Context(), time.Second)
				reader.PollFetches(polling).EachRecord(func(r *kgo.Record) { bills[string(r.Value)]++ })
				cancel()
			}
			for order, n := range bills {
				if n != 1 {
					t.Errorf("order %s has %d bills", order, n)
				}
			}
			if len(bills) != 300 {
				t.Errorf("%d orders have bills, want 300", len(bills))
			}
		})
	}
}
