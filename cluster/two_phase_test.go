package cluster_test

import (
	"context"
	"errors"
	"slices"
	"testing"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
)

// TestLead_TwoPhase: a new cluster has two-phase commit, and its next leader commits what the first one has prepared.
func TestLead_TwoPhase(t *testing.T) {
	t.Parallel()
	key := must(cluster.SharedKey(must(cluster.NewKey())))
	peers, listeners := freeAddresses(3)
	var nodes []*cluster.Node
	for i := range int32(3) {
		nodes = append(nodes, open(t, cluster.Options{Node: i, Peers: peers, Listener: listeners[i], TLS: key}))
	}
	until(t, "all are in sync", func() bool { return nodes[0].Status().AllInSync() && nodes[0].Status().Tolerates == 1 })
	var stored oncelog.PreparedID // the database
	o := oncelog.ProducerOptions{TransactionalID: "orders", TwoPhase: true}
	first := nodes[nodes[0].Status().Leader]
	check(first.Lead(t.Context(), func(ctx context.Context, store *oncelog.Store) error {
		check(store.CreateTopic(ctx, "orders", oncelog.TopicConfig{}))
		p := must(store.NewProducer(ctx, o))
		check(p.Resolve(ctx, stored))
		tx := must(p.Begin(ctx))
		must(tx.Send(ctx, "orders", oncelog.Message{Value: []byte("1")}))
		stored = must(tx.Prepare(ctx))
		return p.Close(ctx)
	}))
	check(first.Close(t.Context()))

	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	ended := make(chan error, 2)
	for _, node := range slices.DeleteFunc(nodes, func(n *cluster.Node) bool { return n == first }) {
		go func() {
			ended <- node.Lead(ctx, func(ctx context.Context, store *oncelog.Store) error {
				p, err := store.NewProducer(ctx, o)
				if err != nil {
					return err
				}
				if err := errors.Join(p.Resolve(ctx, stored), p.Close(ctx)); err != nil {
					return err
				}
				values, err := read(ctx, store, "orders", 1)
				if err == nil && !slices.Equal(values, []string{"1"}) {
					t.Errorf("the orders are %v", values)
				}
				return err
			})
		}()
	}
	if err := <-ended; err != nil {
		t.Error(err)
	}
	stop()
	<-ended
}
