package cluster_test

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/basics/wait"
)

// TestLead_Pool: a pool that loses the lead interrupts its job without waiting for its DrainTimeout, and the pool
// of the next leader runs the job again. The handover costs the job no attempt, although it has only one.
func TestLead_Pool(t *testing.T) {
	t.Parallel()
	nodes := openShop(t, "apples")
	ctx, stop := context.WithCancel(t.Context())
	var leads sync.WaitGroup
	defer leads.Wait()
	defer stop()
	var first sync.Once
	var handedOver atomic.Bool
	term := nodes[0].Status().Term
	stuck, interrupted, billed := make(chan int32, 1), make(chan struct{}), make(chan struct{}, 3)
	o := oncelog.PoolOptions{Queue: oncelog.QueueOptions{Group: "billing", Topic: "orders", DeliveryLimit: 1}, Workers: 1, DrainTimeout: time.Hour}
	for i, node := range nodes {
		handle := func(ctx context.Context, order *oncelog.Delivery, tx *oncelog.Txn) error {
			// On a busy machine another election may end an attempt, which counts as a crash.
			if order.Count != 1 && handedOver.Load() && node.Status().Term == term+1 {
				t.Errorf("node %d runs attempt %d", i, order.Count)
			}
			_, err := tx.Send(ctx, "bills", oncelog.Message{Value: order.Value})
			first.Do(func() {
				stuck <- int32(i)
				<-ctx.Done()
				close(interrupted)
			})
			return err
		}
		leads.Go(func() {
			err := node.Lead(ctx, func(ctx context.Context, store *oncelog.Store) error {
				leads.Go(func() {
					if _, err := read(ctx, store, "bills", 1); err == nil {
						select {
						case billed <- struct{}{}:
						default:
						}
					}
				})
				return store.RunPool(ctx, o, handle)
			})
			if ctx.Err() == nil {
				t.Errorf("Lead returns %v", err)
			}
		})
	}
	leader := <-stuck
	handedOver.Store(true)
	until(t, "the lead has moved", func() bool { return nodes[leader].Transfer(t.Context(), (leader+1)%3) == nil })
	<-interrupted
	<-billed
}

// TestLead_DefaultLetters: each leader gives up one order and hands the lead over at once, and no order is lost.
func TestLead_DefaultLetters(t *testing.T) {
	t.Parallel()
	orders := []string{"apples", "pears", "plums"}
	nodes := openShop(t, orders...)
	ctx, stop := context.WithTimeout(t.Context(), time.Minute)
	defer stop()
	var leads sync.WaitGroup
	for i, node := range nodes {
		leads.Go(func() {
			err := node.Lead(ctx, func(term context.Context, store *oncelog.Store) error {
				queue, err := store.NewQueue(term, oncelog.QueueOptions{Group: "billing", Topic: "orders"})
				if err != nil {
					return err
				}
				defer queue.Close(term)
				for term.Err() == nil {
					if backlog, err := store.QueueBacklog(term, "billing", "orders"); err == nil && backlog == 0 {
						letters, err := read(term, store, "orders.failed", len(orders))
						if err != nil {
							return err
						}
						if !slices.Equal(letters, orders) {
							t.Errorf("the letters are %q, want %q", letters, orders)
						}
						stop()
					}
					briefly, cancel := context.WithTimeout(term, 50*time.Millisecond)
					order, err := queue.Receive(briefly)
					cancel()
					if err == nil && queue.Reject(term, order) == nil {
						leads.Go(func() { _ = node.Transfer(ctx, int32(i+1)%3) }) // The letters must arrive with any leader.
						_ = wait.Sleep(term, time.Second)
					}
				}
				return term.Err()
			})
			if ctx.Err() == nil {
				t.Errorf("Lead returns %v", err)
			}
		})
	}
	leads.Wait()
	if ctx.Err() == context.DeadlineExceeded {
		t.Error("the backlog has not become empty")
	}
}
