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
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/internal/test/sample"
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
					collected = append(collected, oncelog.Message{Value: order.Value})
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

// TestLead_StoppedPipeline: every node leads while a pipeline is stopped. Each keeps its offset and its unread tombstone,
// and removes the tombstone that it has read.
func TestLead_StoppedPipeline(t *testing.T) {
	sample.Slow(t)
	t.Parallel()
	ctx := t.Context()
	peers, listeners := freeAddresses(3)
	var nodes []*cluster.Node
	for i := range int32(3) {
		o := oncelog.Options{OffsetsRetention: time.Millisecond, Compaction: oncelog.CompactionOptions{Interval: 20 * time.Millisecond}}
		nodes = append(nodes, open(t, cluster.Options{Node: i, Peers: peers, Listener: listeners[i], Store: o}))
	}
	on := func(i int, do func(context.Context, *oncelog.Store) error) {
		until(t, "the node leads", func() bool {
			for _, n := range nodes {
				_ = n.Transfer(ctx, int32(i)) // Only the leader can.
			}
			return nodes[i].Status().Leader == int32(i)
		})
		check(nodes[i].Lead(ctx, do))
	}
	send := func(ctx context.Context, store *oncelog.Store, key string, value []byte) error {
		producer, err := store.NewProducer(ctx, oncelog.ProducerOptions{})
		if err == nil {
			_, err = producer.SendAndWait(ctx, "customers", oncelog.Message{Key: []byte(key), Value: value})
		}
		return err
	}
	var seen []string
	export := func(ctx context.Context, store *oncelog.Store) error {
		o := oncelog.PipelineOptions{Group: "export", Topic: "customers", StopAtEnd: true}
		return store.RunPipeline(ctx, o, func(_ context.Context, r *oncelog.Record, _ *oncelog.Output) error {
			if string(r.Key) != "filler" {
				seen = append(seen, string(r.Key)+"="+string(r.Value))
			}
			return nil
		})
	}
	on(0, func(ctx context.Context, store *oncelog.Store) error {
		c := oncelog.TopicConfig{Cleanup: oncelog.CleanupCompact, TombstoneAge: 50 * time.Millisecond, CompactionLagMax: 10 * time.Millisecond}
		check(store.EnsureTopic(ctx, "customers", c))
		return errors.Join(send(ctx, store, "alice", []byte("Oslo")), send(ctx, store, "bob", nil), export(ctx, store), send(ctx, store, "alice", nil))
	})
	for i := range nodes {
		on(i, func(ctx context.Context, store *oncelog.Store) (err error) {
			until(t, "the tombstone that was read is gone", func() bool {
				hasBob := false
				err = errors.Join(send(ctx, store, "filler", []byte("x")), store.ReadTopic(ctx, "customers", func(r *oncelog.Record) error {
					hasBob = hasBob || string(r.Key) == "bob"
					return nil
				}))
				return err != nil || !hasBob
			})
			if err == nil {
				_, err = store.Groups().Expire(ctx)
			}
			return err
		})
	}
	seen = nil
	on(1, export)
	if !slices.Equal(slices.Compact(seen), []string{"alice="}) {
		t.Errorf("the pipeline has got %q, want the tombstone of alice", seen)
	}
}
