package txn_test

import (
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
	"github.com/oncelog/oncelog/log"
	"github.com/oncelog/oncelog/txn"
)

func TestEnlist_AfterEndWithoutTV2(t *testing.T) {
	for _, commit := range []bool{true, false} {
		s := openServer(t, vfs.NewMem(), nil)
		p := s.init()
		s.sell(p, 0)
		p = must(s.coordinator.End(t.Context(), "shop", p, txn.EndOptions{Commit: commit}))
		for _, s := range []*server{s, s.afterPowerLoss()} {
			if err := s.send(p, orders, 0, log.AppendOptions{}); !errors.Is(err, txn.ErrInvalidRequest) {
				t.Errorf("the next transaction of the epoch gets %v", err)
			}
			next := s.init()
			s.sell(next, 0)
			must(next, s.commit(next))
		}
	}
}

// Flink's sink commits a transaction of version 2 as a client of version 1 after a failure, and may repeat that.
func TestEnd_ResumedCommitInStore(t *testing.T) {
	ctx := t.Context()
	store := must(oncelog.Open("data", oncelog.Options{FS: oncelog.NewMemFS(), Direct: true}))
	defer store.Close(ctx)
	must(store, store.CreateTopic(ctx, orders.Topic, oncelog.TopicConfig{}))
	coordinator := store.Transactions()
	o := oncelog.AppendOptions{TransactionalID: "sink"}

	p := must(coordinator.InitProducerID(ctx, "sink", txn.InitOptions{}))
	must(store.Append(ctx, orders, recordOf(p, 0), o))
	for range 2 {
		must(coordinator.End(ctx, "sink", p, txn.EndOptions{Commit: true}))
	}
	if _, err := store.Append(ctx, orders, recordOf(p, 0), o); !errors.Is(err, txn.ErrInvalidRequest) {
		t.Errorf("a batch that begins at 0 again gets %v", err)
	}
	must(store.Append(ctx, orders, recordOf(p, 1), o)) // Kafka accepts a producer that continues its sequence.
	must(coordinator.End(ctx, "sink", p, txn.EndOptions{Commit: true}))

	p = must(coordinator.InitProducerID(ctx, "sink", txn.InitOptions{}))
	must(store.Append(ctx, orders, recordOf(p, 0), o))
	must(coordinator.End(ctx, "sink", p, commitTV2))
	fetched := must(must(store.Find(orders)).Read(0, log.ReadOptions{Isolation: log.ReadCommitted}))
	defer fetched.Close()
	if fetched.NextOffset() != 6 || len(fetched.Aborted) != 0 {
		t.Errorf("readers get to %d, with the aborts %v; want three records and their markers", fetched.NextOffset(), fetched.Aborted)
	}
}

func TestOpen_OSLogIsTornByDefault(t *testing.T) {
	s := openServer(t, vfs.NewMem(), map[log.TopicPartition]log.Config{orders: atOS})
	p := s.init()
	s.sell(p, 0)
	s = s.afterPowerLoss()
	if err := s.commit(p); !errors.Is(err, txn.ErrProducerFenced) {
		t.Errorf("the commit of a transaction that has lost its order returns %v", err)
	}
	s.wantSales(0)
}

func TestOpen_TransactionLogWithRetention(t *testing.T) {
	for _, config := range []log.Config{{Delete: true, RetentionAge: 7 * 24 * time.Hour}, {Delete: true, RetentionBytes: 1 << 30}} {
		s := openLogs(t, vfs.NewMem(), map[log.TopicPartition]log.Config{state: config})
		if _, err := txn.Open(t.Context(), txn.Options{}, s); !errors.Is(err, log.ErrInvalidOptions) {
			t.Errorf("with %+v, Open returns %v", config, err)
		}
	}
}

func TestAdd_TransactionLog(t *testing.T) {
	s := openServer(t, vfs.NewMem(), nil)
	p := s.init()
	for _, err := range []error{
		s.send(p, state, 0, log.AppendOptions{}),
		s.coordinator.AddPartitions(t.Context(), "shop", p, []log.TopicPartition{orders, state}),
	} {
		if !errors.Is(err, txn.ErrInvalidRequest) {
			t.Errorf("the transaction log joins a transaction with the result %v", err)
		}
	}
	s.afterPowerLoss().init()
}

func TestExample_SellsTwice(t *testing.T) {
	b := openBroker(t.Context(), oncelog.NewMemFS())
	defer b.close(t.Context())
	p := must(b.coordinator.InitProducerID(t.Context(), "shop", txn.InitOptions{}))
	sell(t.Context(), b, p, "apples")
	sell(t.Context(), b, p, "pears")
	must(b.coordinator.End(t.Context(), "shop", p, commitTV2))
	(&server{broker: b, t: t}).wantSales(2)
}

// The example's broker waits for the partitions' addition, the records, the decision and the markers. The guide
// build-a-broker.md gives these numbers.
func TestSingleLogs_WaitsDoNotGrowWithTheLogs(t *testing.T) {
	const flushTime = time.Millisecond
	for _, logs := range []int32{1, 2, 8} {
		synctest.Test(t, func(t *testing.T) {
			ctx := t.Context()
			disk := faultfs.New(vfs.NewMem(), faultfs.Plan{})
			var partitions []log.TopicPartition
			for index := range logs {
				partitions = append(partitions, log.TopicPartition{Topic: "orders", Index: index})
			}
			b := openBrokerWith(ctx, disk, partitions)
			defer b.close(ctx)
			producer := must(b.coordinator.InitProducerID(ctx, "shop", txn.InitOptions{}))
			transact := func() {
				sell(ctx, b, producer, "apples")
				producer = must(b.coordinator.End(ctx, "shop", producer, txn.EndOptions{Commit: true, TV2: true}))
			}
			transact() // The first one also creates files.
			synctest.Wait()
			var flushes atomic.Int32
			disk.SetPlan(faultfs.Plan{Hook: func(op faultfs.Op) error {
				if op.Kind == faultfs.Sync && strings.HasSuffix(op.Name, ".log") {
					flushes.Add(1)
					time.Sleep(flushTime)
				}
				return nil
			}})
			began := time.Now()
			transact()
			if waits := time.Since(began) / flushTime; waits != 4 || flushes.Load() != 2+2*logs {
				t.Errorf("a transaction over %d logs waits %d times for %d flushes, want 4 times for %d", logs, waits, flushes.Load(), 2+2*logs)
			}
			disk.SetPlan(faultfs.Plan{})
		})
	}
}
