package broker_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/oncelog/oncelog"
)

// TestWaitHandled_GroupOfClients: neither a fetch nor the commit of an earlier record ends the wait.
func TestWaitHandled_GroupOfClients(t *testing.T) {
	for _, protocol := range []string{"classic", "consumer"} {
		t.Run(protocol, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			must := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			b := start(t, "", quick())
			must(b.Store().CreateTopic(ctx, "orders", oncelog.TopicConfig{}))
			producer, err := b.Store().NewProducer(ctx, oncelog.ProducerOptions{})
			must(err)
			var acks [2]oncelog.Ack
			for i := range acks {
				acks[i], err = producer.Send(ctx, "orders", oncelog.Message{Value: []byte("order")})
				must(err)
			}
			must(producer.Flush(ctx))
			handled := make(chan error, 1)
			go func() { handled <- acks[1].WaitHandled(ctx, "shop") }()

			options := []kgo.Opt{kgo.ConsumerGroup("shop"), kgo.ConsumeTopics("orders"), kgo.DisableAutoCommit()}
			client := connect(t, b, append(options, protocols[protocol]...)...)
			var records []*kgo.Record
			for len(records) < len(acks) {
				fetches := client.PollFetches(ctx)
				must(fetches.Err())
				records = append(records, fetches.Records()...)
			}
			must(client.CommitRecords(ctx, records[0]))
			must(acks[0].WaitHandled(ctx, "shop"))
			briefly, stop := context.WithTimeout(ctx, 20*time.Millisecond)
			defer stop()
			if err := acks[1].WaitHandled(briefly, "shop"); !errors.Is(err, context.DeadlineExceeded) || len(handled) > 0 {
				t.Fatalf("before the commit, a new wait returns %v, and %d earlier waits have ended", err, len(handled))
			}

			must(client.CommitRecords(ctx, records[1]))
			must(<-handled)
			must(producer.Close(ctx))
		})
	}
}
