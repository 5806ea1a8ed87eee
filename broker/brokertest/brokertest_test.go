package brokertest_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/oncelog/oncelog/broker"
	"github.com/oncelog/oncelog/broker/brokertest"
)

// consumeAll returns how often each value is in a topic.
func consumeAll(t *testing.T, b *brokertest.Broker, topic string, n int) map[string]int {
	t.Helper()
	client, err := kgo.NewClient(kgo.SeedBrokers(b.Addr()), kgo.ConsumeTopics(topic))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	got := map[string]int{}
	for read := 0; read < n && ctx.Err() == nil; {
		client.PollFetches(ctx).EachRecord(func(r *kgo.Record) { got[string(r.Value)]++; read++ })
	}
	return got
}

// TestBroker_Stops: a producer goes on over restarts, kills and power losses, and each of its records
// is there once.
func TestBroker_Stops(t *testing.T) {
	b := brokertest.Start(t, "orders")
	client, err := kgo.NewClient(kgo.SeedBrokers(b.Addr()), kgo.DefaultProduceTopic("orders"), kgo.ProducerLinger(0))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	const n = 400
	for i := range n {
		client.Produce(t.Context(), &kgo.Record{Value: fmt.Append(nil, i)}, func(_ *kgo.Record, err error) {
			if err != nil {
				t.Errorf("record %d: %v", i, err)
			}
		})
		switch i {
		case 100:
			b.Kill()
		case 200:
			b.LosePower()
		case 300:
			b.Restart()
		}
	}
	if err := client.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}
	got := consumeAll(t, b, "orders", n)
	for i := range n {
		if times := got[fmt.Sprint(i)]; times != 1 {
			t.Errorf("record %d is there %d times", i, times)
		}
	}
}

// TestStartWith_Disk: the data can be on disk.
func TestStartWith_Disk(t *testing.T) {
	b := brokertest.StartWith(t, t.TempDir(), broker.Options{Partitions: 3}, "orders")
	if info, err := b.Store().Topic("orders"); err != nil || len(info.Partitions) != 3 {
		t.Errorf("%+v, %v", info, err)
	}
	b.Restart()
	if _, err := b.Store().Topic("orders"); err != nil {
		t.Error(err)
	}
}

func BenchmarkStart(b *testing.B) {
	for b.Loop() {
		brokertest.Start(b, "orders")
	}
}
