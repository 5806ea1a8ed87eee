package oncelog_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
)

var prices map[string]string

// A worker pool bills 1,000 orders. One of them has no price and becomes a dead letter, which the program sends
// again once the price is known. The guide docs/how-to/queues.md explains it.
func Example_workerPool() {
	ctx := context.Background()
	store, err := oncelog.Open("data", oncelog.Options{FS: oncelog.NewMemFS(), Logger: slog.New(slog.DiscardHandler)})
	stopOn(err)
	for _, topic := range []string{"orders", "bills"} {
		stopOn(store.CreateTopic(ctx, topic, oncelog.TopicConfig{}))
	}

	prices = map[string]string{"apples": "2.50"}
	addOrders(ctx, store)
	stopOn(resend(ctx, store))
	billAll(ctx, store)

	// The letter stays in its topic, but the second call does not send it again.
	prices["pears"] = "3.00"
	for range 2 {
		stopOn(resend(ctx, store))
		billAll(ctx, store)
	}
	stopOn(store.Close(ctx))
	// Output:
	// bills: 999, dead letters: 1
	// bills: 1000, dead letters: 1
	// bills: 1000, dead letters: 1
}

// pool bills orders until ctx ends.
func pool(ctx context.Context, store *oncelog.Store) error {
	options := oncelog.PoolOptions{
		Queue:   oncelog.QueueOptions{Group: "billing", Topic: "orders"},
		Workers: 16,
	}
	return store.RunPool(ctx, options, func(ctx context.Context, order *oncelog.Delivery, tx *oncelog.Txn) error {
		price, known := prices[string(order.Value)]
		if !known {
			return oncelog.GiveUp(errors.New("the item has no price"))
		}
		_, err := tx.Send(ctx, "bills", oncelog.Message{Key: order.Key, Value: []byte(price)})
		return err // after an error, the order is tried again later
	})
}

// resend makes new orders of the dead letters that it has not sent before.
func resend(ctx context.Context, store *oncelog.Store) error {
	if _, exists := store.TopicConfig("orders.failed"); !exists {
		return nil // No order has failed yet.
	}
	// A large order may fit into its topic only if it is compressed.
	o := oncelog.PipelineOptions{Group: "resend", Topic: "orders.failed", StopAtEnd: true, Compression: batch.CodecZstd}
	return store.RunPipeline(ctx, o, func(_ context.Context, letter *oncelog.Record, out *oncelog.Output) error {
		headers := slices.DeleteFunc(letter.Headers.Append(nil), func(h batch.RecordHeader) bool {
			return strings.HasPrefix(h.Key, "__dlq.errors.")
		})
		return out.Send("orders", oncelog.Message{Key: letter.Key, Value: letter.Value, Headers: headers})
	})
}

// billAll runs the pool until its backlog is empty, and prints the result.
func billAll(ctx context.Context, store *oncelog.Store) {
	running, stop := context.WithCancel(ctx)
	var workers sync.WaitGroup
	workers.Go(func() { stopOn(pool(running, store)) })
	for range time.Tick(10 * time.Millisecond) {
		backlog, err := store.QueueBacklog(ctx, "billing", "orders")
		if errors.Is(err, oncelog.ErrUnknownGroup) {
			continue // The pool has not started yet.
		}
		stopOn(err)
		if backlog == 0 {
			break
		}
	}
	stop()
	workers.Wait()
	fmt.Printf("bills: %d, dead letters: %d\n", countRecords(ctx, store, "bills"), countRecords(ctx, store, "orders.failed"))
}

func addOrders(ctx context.Context, store *oncelog.Store) {
	producer, err := store.NewProducer(ctx, oncelog.ProducerOptions{})
	stopOn(err)
	for i := range 1000 {
		item := "apples"
		if i == 500 {
			item = "pears"
		}
		_, err := producer.Send(ctx, "orders", oncelog.Message{Value: []byte(item)})
		stopOn(err)
	}
	stopOn(producer.Close(ctx))
}

func countRecords(ctx context.Context, store *oncelog.Store, topic string) (n int) {
	reader, err := store.NewReader(oncelog.ReaderOptions{Topic: topic})
	stopOn(err)
	defer reader.Close()
	stopOn(reader.Scan(ctx, func(*oncelog.Record) error {
		n++
		return nil
	}))
	return n
}

func stopOn(err error) {
	if err != nil {
		panic(err)
	}
}
