package cluster_test

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/txn"
)

// TestLead_Transact: the lead moves during a call of Store.Transact, and during transactions with the ids of a pipeline and
// a pool. The next leader has aborted them by the time that it serves.
func TestLead_Transact(t *testing.T) {
	t.Parallel()
	nodes := openShop(t)
	ctx, stop := context.WithCancel(t.Context())
	var leads sync.WaitGroup
	defer leads.Wait()
	defer stop()
	var wasStuck atomic.Bool
	stuck := make(chan int32, 1)
	results := make(chan []string, len(nodes))
	for i, node := range nodes {
		leads.Go(func() {
			var bills []string
			err := node.Lead(ctx, func(ctx context.Context, store *oncelog.Store) error {
				ongoing := store.Transactions().List(txn.Filter{States: []txn.State{txn.Ongoing}})
				if len(ongoing) > 0 {
					t.Errorf("a new leader has the ongoing transactions %+v", ongoing)
				}
				err := store.Transact(ctx, func(ctx context.Context, tx *oncelog.Txn) error {
					value := "committed"
					if !wasStuck.Load() {
						value = "left"
					}
					ack, err := tx.Send(ctx, "bills", oncelog.Message{Value: []byte(value)})
					if err == nil {
						_, err = ack.Wait(ctx)
					}
					if err == nil && !wasStuck.Load() {
						err = errors.Join(leaveBill(ctx, store, "oncelog-pipeline-g-0"), leaveBill(ctx, store, "oncelog-pool-g-0"))
					}
					if err == nil && !wasStuck.Swap(true) {
						stuck <- int32(i)
						<-ctx.Done()
					}
					return err
				})
				bills = nil
				return errors.Join(err, store.ReadTopic(ctx, "bills", func(bill *oncelog.Record) error {
					bills = append(bills, string(bill.Value))
					return nil
				}))
			})
			if err == nil {
				results <- bills
			} else if ctx.Err() == nil {
				t.Errorf("Lead returns %v", err)
				results <- nil
			}
		})
	}
	leader := <-stuck
	// On a busy machine an election may move the lead first, and again after a commit.
	until(t, "the lead has moved", func() bool { return len(results) > 0 || nodes[leader].Transfer(t.Context(), (leader+1)%3) == nil })
	if bills := slices.Compact(<-results); !slices.Equal(bills, []string{"committed"}) {
		t.Errorf("the bills are %q", bills)
	}
}

// leaveBill begins a transaction whose record is in the log.
func leaveBill(ctx context.Context, store *oncelog.Store, id string) error {
	p, err := store.NewProducer(ctx, oncelog.ProducerOptions{TransactionalID: id})
	if err != nil {
		return err
	}
	tx, err := p.Begin(ctx)
	if err != nil {
		return err
	}
	ack, err := tx.Send(ctx, "bills", oncelog.Message{Value: []byte("left")})
	if err == nil {
		_, err = ack.Wait(ctx)
	}
	return err
}
