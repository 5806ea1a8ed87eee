package oncelog_test

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog"
)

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
