package txn_test

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/txn"
)

var orders = oncelog.TopicPartition{Topic: "orders"}

// check stands for the error handling of a real program.
func check(err error) {
	if err != nil {
		panic(err)
	}
}

// openStore returns a store in memory with the topic orders. A store opens its coordinator itself.
func openStore(ctx context.Context) *oncelog.Store {
	store, err := oncelog.Open("data", oncelog.Options{FS: oncelog.NewMemFS()})
	check(err)
	check(store.CreateTopic(ctx, orders.Topic, oncelog.TopicConfig{}))
	return store
}

// send appends the first batch of a transaction to orders, as the Produce handler of a broker does.
// That adds the partition to the transaction.
func send(ctx context.Context, store *oncelog.Store, id string, p batch.Producer, value string) {
	var w batch.Builder
	w.Reset(nil, batch.BuilderOptions{Producer: p, LeaderEpoch: batch.None, Transactional: true})
	w.Add(time.Now().UnixMilli(), nil, []byte(value))
	b, err := w.Finish()
	check(err)
	_, err = store.Append(ctx, orders, b, oncelog.AppendOptions{TransactionalID: id})
	check(err)
}

// A producer aborts one transaction and commits another. Each end gives it a new epoch.
func ExampleCoordinator_End() {
	ctx := context.Background()
	store := openStore(ctx)
	defer store.Close(ctx)
	coordinator := store.Transactions()

	producer, err := coordinator.InitProducerID(ctx, "shop", txn.InitOptions{})
	check(err)
	send(ctx, store, "shop", producer, "pears")
	producer, err = coordinator.End(ctx, "shop", producer, txn.EndOptions{Commit: false, TV2: true})
	check(err)
	send(ctx, store, "shop", producer, "apples")
	producer, err = coordinator.End(ctx, "shop", producer, txn.EndOptions{Commit: true, TV2: true})
	check(err)
	fmt.Println("the next transaction has epoch", producer.Epoch)

	reader, err := store.NewReader(oncelog.ReaderOptions{Topic: orders.Topic, Isolation: oncelog.ReadCommitted})
	check(err)
	defer reader.Close()
	for record, err := range reader.Records(ctx) {
		check(err)
		fmt.Printf("committed: %s\n", record.Value)
	}
	// Output:
	// the next transaction has epoch 2
	// committed: apples
}

// A new producer fences the previous one with the same transactional id, and aborts its transaction.
func ExampleCoordinator_InitProducerID() {
	ctx := context.Background()
	store := openStore(ctx)
	defer store.Close(ctx)
	coordinator := store.Transactions()

	previous, err := coordinator.InitProducerID(ctx, "shop", txn.InitOptions{})
	check(err)
	send(ctx, store, "shop", previous, "pears")

	_, err = coordinator.InitProducerID(ctx, "shop", txn.InitOptions{Wait: true})
	check(err)
	_, err = coordinator.End(ctx, "shop", previous, txn.EndOptions{Commit: true, TV2: true})
	fmt.Println("fenced:", errors.Is(err, txn.ErrProducerFenced))
	fmt.Println("class:", txn.ClassOf(err))
	// Output:
	// fenced: true
	// class: fatal
}

// An operator finds an ongoing transaction that holds up consumers, and aborts it.
func ExampleCoordinator_List() {
	ctx := context.Background()
	store := openStore(ctx)
	defer store.Close(ctx)
	coordinator := store.Transactions()

	producer, err := coordinator.InitProducerID(ctx, "shop", txn.InitOptions{})
	check(err)
	send(ctx, store, "shop", producer, "pears")

	ongoing := txn.Filter{States: []txn.State{txn.Ongoing}}
	for _, d := range coordinator.List(ongoing) {
		fmt.Println(d.TransactionalID, "is writing to", d.Partitions)
		check(coordinator.Abort(ctx, d.TransactionalID))
	}
	fmt.Println("ongoing:", len(coordinator.List(ongoing)))
	// Output:
	// shop is writing to [orders-0]
	// ongoing: 0
}
