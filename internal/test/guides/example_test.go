package guides_test

import (
	"context"
	"fmt"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
)

// This file has the functions of docs/how-to/produce-and-read.md, and runs them.

// sendOrder returns the offset of the order once it is durable.
func sendOrder(ctx context.Context, producer *oncelog.Producer, customer, item string) (int64, error) {
	ack, err := producer.Send(ctx, "orders", oncelog.Message{Key: []byte(customer), Value: []byte(item)})
	if err != nil {
		return 0, err
	}
	return ack.Wait(ctx)
}

// follow calls handle for the existing orders, and then for each new one, until ctx ends.
func follow(ctx context.Context, store *oncelog.Store, handle func(*oncelog.Record)) error {
	reader, err := store.NewReader(oncelog.ReaderOptions{Topic: "orders"})
	if err != nil {
		return err
	}
	defer reader.Close()
	for order, err := range reader.Follow(ctx) {
		if err != nil {
			return err
		}
		handle(order)
	}
	return nil
}

// mailNewOrders handles the orders after the group's committed offsets, and commits after each one.
func mailNewOrders(ctx context.Context, store *oncelog.Store) error {
	reader, err := store.NewReader(oncelog.ReaderOptions{Topic: "orders", Group: "mailing"})
	if err != nil {
		return err
	}
	defer reader.Close()
	for order, err := range reader.Records(ctx) {
		if err != nil {
			return err
		}
		fmt.Println("mail for", string(order.Value))
		if err := store.Groups().Commit(ctx, "mailing", reader.Offsets(), oncelog.CommitOptions{}); err != nil {
			return err
		}
	}
	return nil
}

// placeOrder stores an order and its shipment, or neither.
func placeOrder(ctx context.Context, store *oncelog.Store, item string) error {
	return store.Transact(ctx, func(ctx context.Context, tx *oncelog.Txn) error {
		if _, err := tx.Send(ctx, "orders", oncelog.Message{Value: []byte(item)}); err != nil {
			return err
		}
		_, err := tx.Send(ctx, "shipments", oncelog.Message{Value: []byte(item)})
		return err
	})
}

// appendOrders appends one batch to partition 0, and returns its first offset once it is durable.
func appendOrders(ctx context.Context, store *oncelog.Store, items ...string) (int64, error) {
	var builder batch.Builder
	builder.Reset(nil, batch.Plain)
	for _, item := range items {
		builder.Add(time.Now().UnixMilli(), nil, []byte(item)) // timestamp, key and value
	}
	b, err := builder.Finish()
	if err != nil {
		return 0, err
	}
	appended, err := store.Append(ctx, oncelog.TopicPartition{Topic: "orders", Index: 0}, b, oncelog.AppendOptions{})
	return appended.BaseOffset, err
}

// fetchOrders prints the records of one fetch from partition 0, and returns the offset for the next fetch.
func fetchOrders(ctx context.Context, store *oncelog.Store, offset int64) (int64, error) {
	request := oncelog.FetchRequest{Topic: "orders", Index: 0, Offset: offset}
	results, err := store.Fetch(ctx, []oncelog.FetchRequest{request}, oncelog.FetchOptions{WaitMax: time.Second})
	if err != nil {
		return offset, err
	}
	result := &results[0]
	defer result.Close()
	if result.Err != nil {
		return offset, result.Err
	}
	var records batch.Records
	defer records.Close()
	for b := range result.Batches() {
		records.Reset(b)
		for records.Next() {
			fmt.Println(records.Record().Offset, string(records.Record().Value))
		}
		if err := records.Err(); err != nil {
			return offset, err
		}
	}
	return result.NextOffset(), nil
}

func openStore(ctx context.Context) *oncelog.Store {
	store := must(oncelog.Open("data", oncelog.Options{FS: oncelog.NewMemFS()}))
	check(store.EnsureTopic(ctx, "orders", oncelog.TopicConfig{}))
	return store
}

// The second call of mailNewOrders continues after the order that the first one has committed.
func Example_group() {
	ctx := context.Background()
	store := openStore(ctx)
	defer store.Close(ctx)
	producer := must(store.NewProducer(ctx, oncelog.ProducerOptions{}))
	defer producer.Close(ctx)
	for _, item := range []string{"apples", "pears"} {
		fmt.Println("offset", must(sendOrder(ctx, producer, "alice", item)))
		check(mailNewOrders(ctx, store))
	}
	// Output:
	// offset 0
	// mail for apples
	// offset 1
	// mail for pears
}

// The second order is appended after follow has returned the first.
func Example_follow() {
	ctx := context.Background()
	store := openStore(ctx)
	defer store.Close(ctx)
	must(appendOrders(ctx, store, "apples"))
	following, stop := context.WithCancel(ctx)
	defer stop()
	check(follow(following, store, func(order *oncelog.Record) {
		fmt.Println(order.Offset, string(order.Value))
		if order.Offset == 0 {
			must(appendOrders(ctx, store, "pears"))
		} else {
			stop()
		}
	}))
	// Output:
	// 0 apples
	// 1 pears
}

// A fetch returns the whole batch that contains its offset.
func Example_batch() {
	ctx := context.Background()
	store := openStore(ctx)
	defer store.Close(ctx)
	fmt.Println("first offset", must(appendOrders(ctx, store, "apples", "pears")))
	fmt.Println("next offset", must(fetchOrders(ctx, store, 1)))
	// Output:
	// first offset 0
	// 0 apples
	// 1 pears
	// next offset 2
}
