package cluster_test

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
)

// TestLead_Pipeline: the lead moves in the middle of a pipeline that numbers its bills, and the next leader continues
// with the right number.
func TestLead_Pipeline(t *testing.T) {
	t.Parallel()
	var orders []string
	for i := range 300 {
		orders = append(orders, strconv.Itoa(i))
	}
	nodes := openShop(t, orders...)
	ctx, stop := context.WithCancel(t.Context())
	var leads sync.WaitGroup
	defer leads.Wait()
	defer stop()
	var wasStuck atomic.Bool
	stuck, results := make(chan int32, 1), make(chan []string, len(nodes))
	for i, node := range nodes {
		leads.Go(func() {
			var bills []string
			err := node.Lead(ctx, func(ctx context.Context, store *oncelog.Store) error {
				load := func(ctx context.Context) error {
					bills = nil
					return store.ReadTopic(ctx, "bills", func(bill *oncelog.Record) error {
						bills = append(bills, string(bill.Value))
						return nil
					})
				}
				o := oncelog.PipelineOptions{Group: "billing", Topic: "orders", StopAtEnd: true, Load: load}
				err := store.RunPipeline(ctx, o, func(ctx context.Context, order *oncelog.Record, out *oncelog.Output) error {
					if order.Offset == 200 && !wasStuck.Swap(true) {
						stuck <- int32(i)
						<-ctx.Done()
					}
					number := strconv.Itoa(len(bills))
					bills = append(bills, number)
					return out.Send("bills", oncelog.Message{Value: []byte(number)})
				})
				return errors.Join(err, load(ctx))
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
	// On a busy machine an election may move the lead first.
	until(t, "the lead has moved", func() bool { return len(results) > 0 || nodes[leader].Transfer(t.Context(), (leader+1)%3) == nil })
	if bills := <-results; !slices.Equal(bills, orders) {
		t.Errorf("the bills are %q", bills)
	}
}

// TestLead_PipelineOptions: the lead moves during a Flush. The tick of the next leader comes after all records of the
// second input, and each of them has one bill.
func TestLead_PipelineOptions(t *testing.T) {
	t.Parallel()
	nodes := openShop(t, "a", "b", "c")
	ctx, stop := context.WithCancel(t.Context())
	var leads sync.WaitGroup
	defer leads.Wait()
	defer stop()
	var wasStuck atomic.Bool
	stuck, results := make(chan int32, 1), make(chan []string, len(nodes))
	for i, node := range nodes {
		leads.Go(func() {
			var bills []string
			err := node.Lead(ctx, func(ctx context.Context, store *oncelog.Store) error {
				var collected []oncelog.Message
				o := oncelog.PipelineOptions{Group: "billing", Topic: "empty", MoreTopics: []string{"orders"}, StopAtEnd: true}
				o.Flush = func(ctx context.Context, _ int, out *oncelog.Output) (err error) {
					for _, m := range collected {
						err = errors.Join(err, out.Send("bills", m))
					}
					if len(collected) > 0 && string(collected[0].Value) == "b" && !wasStuck.Swap(true) {
						stuck <- int32(i)
						<-ctx.Done()
					}
					collected = nil
					return err
				}
				o.Tick = func(context.Context, int, time.Time, *oncelog.Output) error {
					collected = append(collected, oncelog.Message{Value: []byte("tick")})
					return nil
				}
				if err := store.CreateTopic(ctx, "empty", oncelog.TopicConfig{}); err != nil && !errors.Is(err, oncelog.ErrTopicExists) {
					return err
				}
				err := store.RunPipeline(ctx, o, func(_ context.Context, order *oncelog.Record, _ *oncelog.Output) error {
					collected = append(collected, oncelog.Message{Value: order.Clone().Value})
					return nil
				})
				if err == nil {
					bills, err = read(ctx, store, "bills", 4)
				}
				return err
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
	until(t, "the lead has moved", func() bool { return len(results) > 0 || nodes[leader].Transfer(t.Context(), (leader+1)%3) == nil })
	if bills := <-results; !slices.Equal(bills, []string{"a", "b", "c", "tick"}) {
		t.Errorf("the bills are %q", bills)
	}
}
