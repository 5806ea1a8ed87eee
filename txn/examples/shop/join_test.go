package main

import (
	"bytes"
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog"
)

// TestJoin_Windows also stops the pipeline for longer than its window, with a payment in its backlog.
func TestJoin_Windows(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, producer := newStore(t)
		send := func(topic, order, cents string) {
			must(producer.SendAndWait(t.Context(), topic, oncelog.Message{Key: []byte(order), Value: []byte(cents)}))
		}
		runFor := func(d time.Duration) {
			ctx, cancel := context.WithTimeout(t.Context(), d)
			defer cancel()
			check(join(ctx, store, time.Minute))
		}
		send("payments", "early", "1")
		send("orders", "early", "2")
		send("orders", "backlog", "3")
		send("orders", "late", "4")
		send("orders", "never", "5")
		must(producer.SendAndWait(t.Context(), "orders", oncelog.Message{}, oncelog.Message{Value: bytes.Repeat([]byte{0xff}, 1000<<10)}))
		runFor(10 * time.Second)
		send("payments", "backlog", "3")
		time.Sleep(2 * time.Minute)
		send("payments", "late", "4")
		runFor(2 * time.Minute)

		var got []string
		check(store.ReadTopic(t.Context(), "receipts", func(r *oncelog.Record) error {
			got = append(got, string(r.Value))
			return nil
		}))
		slices.Sort(got)
		want := []string{
			`{"order":"backlog","status":"paid","ordered":3,"paid":3}`,
			`{"order":"early","status":"paid","ordered":2,"paid":1}`,
			`{"order":"late","status":"unordered","paid":4}`,
			`{"order":"late","status":"unpaid","ordered":4}`,
			`{"order":"never","status":"unpaid","ordered":5}`,
			`{"order":"orders at offset 4","status":"invalid"}`,
			`{"order":"orders at offset 5","status":"invalid"}`,
		}
		if !slices.Equal(got, want) {
			t.Errorf("the receipts are\n%q, want\n%q", got, want)
		}
	})
}
