package oncelog_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog"
)

var prices map[string]string

// A worker pool bills 1,000 orders. One of them has no price and becomes a dead letter, which the program
// bills once the price is known. The guide docs/how-to/queues.md explains it.
func Example_workerPool() {
	ctx := context.Background()
	store, err := oncelog.Open("data", oncelog.Options{FS: oncelog.NewMemFS(), Logger: slog.New(slog.DiscardHandler)})
	stopOn(err)
	for _, topic := range []string{"orders", "bills"} {
		stopOn(store.CreateTopic(ctx, topic, oncelog.TopicConfig{}))
	}

	prices = map[string]string{"apples": "2.50"}
	addOrders(ctx, store)
	billAll(ctx, store, "orders", pool)

	// The letter stays in its topic, but the second call does not bill it again.
	prices["pears"] = "3.00"
	for range 2 {
		billAll(ctx, store, "orders.failed", resend)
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
	return store.RunPool(ctx, options, billOrder)
}

func billOrder(ctx context.Context, order *oncelog.Delivery, tx *oncelog.Txn) error {
	price, known := prices[string(order.Value)]
	if !known {
		return oncelog.GiveUp(errors.New("the item has no price"))
	}
	_, err := tx.Send(ctx, "bills", oncelog.Message{Key: order.Key, Value: []byte(price)})
	return err // after an error, the order is tried again later
}

// resend gives the dead letters of the group to its handler again, until ctx ends.
func resend(ctx context.Context, store *oncelog.Store) error {
	if _, exists := store.TopicConfig("orders.failed"); !exists {
		return nil // No order has failed yet.
	}
	options := oncelog.PoolOptions{Queue: oncelog.QueueOptions{Group: "billing", Topic: "orders.failed"}}
	return store.RunPool(ctx, options, func(ctx context.Context, letter *oncelog.Delivery, tx *oncelog.Txn) error {
		if group, _ := letter.Headers.Get("__dlq.errors.group"); string(group) != "billing" {
			return nil // Another group has given this order up.
		}
		return billOrder(ctx, letter, tx)
	})
}

// billAll runs a pool until its topic has no backlog, and prints the result.
func billAll(ctx context.Context, store *oncelog.Store, topic string, run func(context.Context, *oncelog.Store) error) {
	running, stop := context.WithCancel(ctx)
	var workers sync.WaitGroup
	workers.Go(func() { stopOn(run(running, store)) })
	for range time.Tick(10 * time.Millisecond) {
		backlog, err := store.QueueBacklog(ctx, "billing", topic)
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

// The group "mail" gives both orders up, and "billing" gives up the second one until it has a price.
func TestResend_BillsEachOrderOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		store, err := oncelog.Open("data", oncelog.Options{FS: oncelog.NewMemFS(), JournalBytes: 4 << 20, Logger: slog.New(slog.DiscardHandler)})
		stopOn(err)
		defer store.Close(ctx)
		stopOn(errors.Join(store.CreateTopic(ctx, "orders", oncelog.TopicConfig{}), store.CreateTopic(ctx, "bills", oncelog.TopicConfig{})))
		producer, err := store.NewProducer(ctx, oncelog.ProducerOptions{})
		stopOn(err)
		_, err = producer.SendAndWait(ctx, "orders", oncelog.Message{Value: []byte("apples")}, oncelog.Message{Value: []byte("pears")})
		stopOn(err)
		mail := func(ctx context.Context, store *oncelog.Store) error {
			options := oncelog.PoolOptions{Queue: oncelog.QueueOptions{Group: "mail", Topic: "orders"}}
			return store.RunPool(ctx, options, func(context.Context, *oncelog.Delivery, *oncelog.Txn) error { return oncelog.GiveUp(nil) })
		}
		runEach := func(all ...func(context.Context, *oncelog.Store) error) {
			for _, run := range all {
				running, stop := context.WithTimeout(ctx, 10*time.Second)
				stopOn(run(running, store))
				stop()
			}
		}
		prices = map[string]string{"apples": "2.50"}
		runEach(mail, pool)
		prices["pears"] = "3.00"
		runEach(resend, pool, resend)
		var bills []string
		stopOn(store.ReadTopic(ctx, "bills", func(bill *oncelog.Record) error {
			bills = append(bills, string(bill.Value))
			return nil
		}))
		if !slices.Equal(bills, []string{"2.50", "3.00"}) {
			t.Errorf("the bills are %q, want one for each order", bills)
		}
	})
}
