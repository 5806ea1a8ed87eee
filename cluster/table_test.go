package cluster_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/internal/partition/quorum"
)

// countOrders keeps the number of orders in a table.
func countOrders(ctx context.Context, store *oncelog.Store) error {
	o := oncelog.PipelineOptions{Group: "counting", Topic: "orders", Tables: []string{"counts"}}
	return store.RunPipeline(ctx, o, func(_ context.Context, _ *oncelog.Record, out *oncelog.Output) error {
		before, err := out.Get("counts", []byte("orders"))
		if err != nil {
			return err
		}
		n, _ := strconv.Atoi(string(before))
		return out.Put("counts", []byte("orders"), fmt.Append(nil, n+1))
	})
}

// orderAndCount places orders one after the other, and checks that the table shows each as soon as it is handled.
func orderAndCount(ctx context.Context, t *testing.T, store *oncelog.Store, last *atomic.Int64) error {
	table, err := store.OpenTable(ctx, "counts")
	if err != nil {
		return err
	}
	defer table.Close()
	producer, err := store.NewProducer(ctx, oncelog.ProducerOptions{})
	for err == nil {
		var ack oncelog.Ack
		if ack, err = producer.Send(ctx, "orders", oncelog.Message{}); err != nil {
			break
		}
		errHandled := ack.WaitHandled(ctx, "counting")
		offset, errStored := ack.Wait(ctx)
		count, errCount := table.Get(ctx, []byte("orders"))
		if err = errors.Join(errHandled, errStored, errCount); err != nil {
			break
		}
		if string(count) != fmt.Sprint(offset+1) {
			t.Errorf("after the order at offset %d, the table counts %q", offset, count)
		}
		last.Store(offset + 1)
	}
	return err
}

// TestTable_LeaderAndFollowers moves the lead twice while orders are counted. Each follower's table keeps up meanwhile.
func TestTable_LeaderAndFollowers(t *testing.T) {
	t.Parallel()
	nodes := openShop(t)
	ctx, stop := context.WithCancel(t.Context())
	var roles sync.WaitGroup
	defer roles.Wait()
	defer stop()
	var handled atomic.Int64
	var leader atomic.Int32
	var followed [3]atomic.Int64
	for i, node := range nodes {
		lead := func(ctx context.Context, store *oncelog.Store) error {
			if err := store.EnsureTopic(ctx, "counts", oncelog.TopicConfig{Cleanup: oncelog.CleanupCompact}); err != nil {
				return err
			}
			leader.Store(int32(i))
			counted := make(chan error, 1)
			go func() { counted <- countOrders(ctx, store) }()
			return errors.Join(orderAndCount(ctx, t, store, &handled), <-counted)
		}
		follow := func(ctx context.Context, store *oncelog.Store) error {
			until(t, "the table exists", func() bool { _, err := store.Topic("counts"); return err == nil || ctx.Err() != nil })
			table, err := store.OpenTable(ctx, "counts")
			if err != nil {
				return err
			}
			defer table.Close()
			for ctx.Err() == nil {
				least := handled.Load()
				if node.Confirm(ctx) != nil {
					continue // The cluster is electing a leader.
				}
				errSync := table.Sync(ctx)
				value, errGet := table.Get(ctx, []byte("orders"))
				if err := errors.Join(errSync, errGet); err != nil {
					return err
				}
				count, _ := strconv.ParseInt(string(value), 10, 64)
				if count < least && ctx.Err() == nil {
					t.Errorf("follower %d counts %d orders, after the leader has handled %d", i, count, least)
				}
				followed[i].Store(count)
			}
			return nil
		}
		for _, run := range []func() error{func() error { return node.Lead(ctx, lead) }, func() error { return node.Follow(ctx, follow) }} {
			roles.Go(func() {
				if err := run(); ctx.Err() == nil {
					t.Errorf("a role of node %d has ended with %v", i, err)
				}
			})
		}
	}
	for term := range 3 {
		goal := handled.Load() + 10
		until(t, "both followers show ten more orders", func() bool {
			l := leader.Load()
			return t.Failed() || min(followed[(l+1)%3].Load(), followed[(l+2)%3].Load()) >= goal
		})
		if l := leader.Load(); term < 2 {
			until(t, "the lead has moved", func() bool { return leader.Load() != l || nodes[l].Transfer(t.Context(), (l+1)%3) == nil })
		}
	}
}

// A leader without a majority may have been replaced, so it answers nothing from its rows once its lease has ended.
func TestTable_LeaderWithoutMajority(t *testing.T) {
	t.Parallel()
	var isCut atomic.Bool
	peers, listeners := freeAddresses(3)
	var nodes []*cluster.Node
	for i := range int32(3) {
		nodes = append(nodes, open(t, cluster.Options{Node: i, Peers: peers, Listener: lossyListener{listeners[i], &isCut}}))
	}
	ask := func(store *oncelog.Store, table *oncelog.Table) {
		ctx, key := t.Context(), []byte("seat")
		transact := func(result error) error {
			return store.Transact(ctx, func(ctx context.Context, tx *oncelog.Txn) error {
				_, err := tx.Get(ctx, table, key)
				return cmp.Or(err, result)
			})
		}
		calls := map[string]func() error{
			"Get":                           func() error { _, err := table.Get(ctx, key); return err },
			"Each":                          func() error { return table.Each(ctx, nil, func(_, _ []byte) error { return nil }) },
			"a transaction that only reads": func() error { return transact(nil) },
			"a function that fails":         func() error { return transact(errors.New("the seat is free")) },
		}
		check(transact(nil)) // The others then find a producer.
		isCut.Store(true)
		time.Sleep(2 * quorum.LeaseTime)
		var callers sync.WaitGroup
		for name, call := range calls {
			callers.Go(func() {
				if err := call(); !errors.Is(err, oncelog.ErrNotLeader) && !errors.Is(err, oncelog.ErrClosed) {
					t.Errorf("%s has returned %v", name, err)
				}
			})
		}
		callers.Wait()
	}
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	var roles sync.WaitGroup
	for _, node := range nodes {
		roles.Go(func() {
			err := node.Lead(ctx, func(ctx context.Context, store *oncelog.Store) error {
				err := store.EnsureTopic(ctx, "seats", oncelog.TopicConfig{Cleanup: oncelog.CleanupCompact})
				if err != nil {
					return err
				}
				defer stop()
				table := must(store.OpenTable(ctx, "seats"))
				defer table.Close()
				ask(store, table)
				return nil
			})
			if ctx.Err() == nil {
				t.Errorf("Lead has returned %v", err)
			}
		})
	}
	roles.Wait()
	isCut.Store(false)
}
