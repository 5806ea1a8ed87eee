package brokertest_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker"
	"github.com/oncelog/oncelog/broker/brokertest"
)

func newClient(t *testing.T, b *brokertest.Broker, options ...kgo.Opt) *kgo.Client {
	t.Helper()
	quick := kgo.RetryBackoffFn(func(int) time.Duration { return 10 * time.Millisecond })
	client, err := kgo.NewClient(append(options, kgo.SeedBrokers(b.Addr()), quick, kgo.MetadataMinAge(10*time.Millisecond), kgo.ProducerLinger(0))...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(client.Close)
	return client
}

// TestLosePower_InTransaction: at level os the power fails twice, in the middle of a transaction.
// The client cannot commit the rest of it, and its successor commits. A consumer that has read
// what is lost gets what is committed afterwards.
func TestLosePower_InTransaction(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	must := func(what string, err error) {
		t.Helper()
		if err != nil {
			t.Fatalf("%s: %v", what, err)
		}
	}
	b := brokertest.StartWith(t, "", broker.Options{Store: oncelog.Options{Durability: oncelog.DurabilityOS}}, "a", "b")
	producer := newClient(t, b, kgo.TransactionalID("id"))
	consumer := newClient(t, b, kgo.ConsumeTopics("a", "b"), kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.FetchMaxWait(50*time.Millisecond))
	send := func(topic, value string) error {
		return producer.ProduceSync(ctx, &kgo.Record{Topic: topic, Value: []byte(value)}).FirstErr()
	}
	commit := func(value string) {
		t.Helper()
		must("begin", producer.BeginTransaction())
		must("commit "+value, errors.Join(send("a", value), send("b", value), producer.EndTransaction(ctx, kgo.TryCommit)))
		var got []string
		for len(got) < 2 && ctx.Err() == nil {
			consumer.PollFetches(ctx).EachRecord(func(r *kgo.Record) { got = append(got, string(r.Value)) })
		}
		if !slices.Equal(got, []string{value, value}) {
			t.Fatalf("the consumer got %q, want %q twice", got, value)
		}
	}
	for i := range 2 {
		commit(fmt.Sprint("kept ", i))
		must("sync", b.Store().Sync(ctx))
		commit(fmt.Sprint("lost ", i))
		must("begin", producer.BeginTransaction())
		must("send", send("a", "half"))
		b.LosePower()
		if send("b", "half") == nil && producer.EndTransaction(ctx, kgo.TryCommit) == nil {
			t.Fatal("half of a transaction is committed")
		}
		producer = newClient(t, b, kgo.TransactionalID("id"))
	}
	commit("last")
}
