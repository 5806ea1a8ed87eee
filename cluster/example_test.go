package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"net"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
)

// billing makes one bill of each order, until ctx ends or something fails. It knows of no cluster.
func billing(ctx context.Context, store *oncelog.Store) error {
	return store.RunPipeline(ctx, oncelog.PipelineOptions{Group: "billing", Topic: "orders"},
		func(ctx context.Context, order *oncelog.Record, out *oncelog.Output) error {
			return out.Send("bills", oncelog.Message{Value: fmt.Appendf(nil, "bill for %.100s", order.Value)})
		})
}

// A pipeline on three nodes, which are usually three processes. The first one brings a plain store
// with the orders. Whichever leads makes the bills, and a follower reads them.
func ExampleNode_Lead() {
	ctx, stop := context.WithCancel(context.Background())
	disks := []oncelog.FS{shop(ctx, "apples", "pears", "plums"), oncelog.NewMemFS(), oncelog.NewMemFS()}
	peers, listeners := freeAddresses(len(disks))

	bills, ended := make(chan []string), make(chan error, 2*len(disks))
	for i, disk := range disks {
		node := must(cluster.Open("data", cluster.Options{Node: int32(i), Peers: peers, Listener: listeners[i], Store: oncelog.Options{FS: disk}}))
		defer func() { check(node.Close(context.Background())) }()
		report := func(ctx context.Context, store *oncelog.Store) error {
			for err := cluster.ErrNoLeader; err != nil; { // afterwards, the store has the topics
				if err = node.Confirm(ctx); err != nil && !errors.Is(err, cluster.ErrNoLeader) {
					return err
				}
			}
			values, err := read(ctx, store, "bills", 3)
			if err == nil {
				select {
				case bills <- values:
				case <-ctx.Done():
				}
			}
			return err
		}
		go func() { ended <- node.Lead(ctx, billing) }()
		go func() { ended <- node.Follow(ctx, report) }()
	}
	select {
	case values := <-bills:
		fmt.Println(values)
	case err := <-ended:
		fmt.Println("a node has failed:", err)
	}
	stop()
	// Output: [bill for apples bill for pears bill for plums]
}

// shop returns a file system with a plain store that has orders, and no bills yet.
func shop(ctx context.Context, orders ...string) oncelog.FS {
	disk := oncelog.NewMemFS()
	store := must(oncelog.Open("data", oncelog.Options{FS: disk}))
	check(store.CreateTopic(ctx, "orders", oncelog.TopicConfig{}))
	check(store.CreateTopic(ctx, "bills", oncelog.TopicConfig{}))
	producer := must(store.NewProducer(ctx, oncelog.ProducerOptions{}))
	for _, order := range orders {
		must(producer.Send(ctx, "orders", oncelog.Message{Value: []byte(order)}))
	}
	check(producer.Flush(ctx))
	check(producer.Close(ctx))
	check(store.Close(ctx))
	return disk
}

// read waits for the first n committed records of a topic.
func read(ctx context.Context, store *oncelog.Store, topic string, n int) (values []string, err error) {
	reader, err := store.NewReader(oncelog.ReaderOptions{Topic: topic})
	if err != nil {
		return nil, err
	}
	defer reader.Close()
	for len(values) < n && err == nil {
		some, failed := reader.Poll(ctx, n-len(values))
		for _, r := range some {
			values = append(values, string(r.Value))
		}
		err = failed
	}
	return values, err
}

func freeAddresses(n int) (peers map[int32]string, listeners []net.Listener) {
	peers = map[int32]string{}
	for i := range int32(n) {
		listeners = append(listeners, must(net.Listen("tcp", "127.0.0.1:0")))
		peers[i] = listeners[i].Addr().String()
	}
	return peers, listeners
}

func must[T any](v T, err error) T {
	check(err)
	return v
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}
