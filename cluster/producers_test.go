package cluster_test

import (
	"context"
	"net"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
)

// TestProducers_ExpireAcrossRestarts restarts all nodes long before a producer would expire in one run.
func TestProducers_ExpireAcrossRestarts(t *testing.T) {
	t.Parallel()
	const expiration, run = 5 * time.Second, time.Second
	disks := []oncelog.FS{shop(t.Context(), "apples"), oncelog.NewMemFS(), oncelog.NewMemFS()}
	peers, listeners := freeAddresses(len(disks))
	began := time.Now()
	for range 2 * expiration / run {
		var nodes []*cluster.Node
		for i, disk := range disks {
			o := oncelog.Options{FS: disk, ProducerExpiration: expiration}
			nodes = append(nodes, must(cluster.Open("data", cluster.Options{Node: int32(i), Peers: peers, Listener: listeners[i], Store: o})))
		}
		until(t, "all are in sync", func() bool { return nodes[0].Status().AllInSync() && nodes[0].Status().Tolerates == 1 })
		time.Sleep(run)
		known := 0
		for _, node := range nodes {
			known += producersOfOrders(t, node)
		}
		if known < len(nodes) && time.Since(began) < expiration {
			t.Errorf("after %v only %d nodes know the producer", time.Since(began), known)
		}
		for _, node := range nodes {
			check(node.Close(t.Context()))
		}
		if known == 0 {
			return
		}
		for i := range listeners {
			listeners[i] = must(net.Listen("tcp", peers[int32(i)]))
		}
	}
	for _, l := range listeners {
		check(l.Close())
	}
	t.Error("the producer does not expire")
}

// producersOfOrders returns the number of producers that a node knows in the topic of the shop.
func producersOfOrders(t *testing.T, node *cluster.Node) int {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	counts := make(chan int)
	count := func(ctx context.Context, store *oncelog.Store) error {
		p, err := store.Find(oncelog.TopicPartition{Topic: "orders"})
		if err != nil {
			return err
		}
		m, err := p.Metrics()
		if err != nil {
			return err
		}
		select {
		case counts <- m.Producers:
		case <-ctx.Done():
		}
		return nil
	}
	ended := make(chan error, 2)
	go func() { ended <- node.Lead(ctx, count) }()
	go func() { ended <- node.Follow(ctx, count) }()
	select {
	case n := <-counts:
		return n
	case err := <-ended:
		t.Fatal(err)
		return 0
	}
}
