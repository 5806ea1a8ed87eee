package main

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
)

// This file has the guide's code for producer ids, and its test.

// Append accepts non-transactional batches with ids that the coordinator has not assigned, such as those that you
// mirror from another broker. But a partition recognizes duplicates by id, epoch and sequence numbers alone. If a local
// client already has that id, the batch of either producer can be reported as a Duplicate and not be stored. Kafka
// clients and your own appends do not notice this, so give mirrored producers local ids, as mirror does.
//
// To recognize retries after a restart, store the map too. Do not mirror transactions into a store. Append refuses
// their batches, and startup can abort those that were copied in another way.
//
// If a mirrored batch takes the id of a local transactional producer anyway, run its transaction again, and restart the
// producer if it is a Kafka client.

// mirror appends a batch from another broker. ids maps that broker's producer ids to local ones.
func mirror(ctx context.Context, store *oncelog.Store, ids map[int64]int64, tp oncelog.TopicPartition, b batch.Batch) error {
	if from := b.Producer(); from.ID >= 0 {
		if _, known := ids[from.ID]; !known {
			local, err := store.Transactions().NewProducerID(ctx)
			if err != nil {
				return err
			}
			ids[from.ID] = local.ID
		}
		batch.Retarget(b, batch.Producer{ID: ids[from.ID], Epoch: from.Epoch}, b.BaseSequence())
	}
	b.Stamp(0, batch.None) // The partition assigns the offsets and the leader epoch.
	_, err := store.Append(ctx, tp, b, oncelog.AppendOptions{})
	return err
}

var orders = oncelog.TopicPartition{Topic: "orders"}

func newStore(t *testing.T) *oncelog.Store {
	store := must(oncelog.Open("data", oncelog.Options{FS: oncelog.NewMemFS()}))
	t.Cleanup(func() { check(store.Close(context.Background())) })
	check(store.CreateTopic(t.Context(), orders.Topic, oncelog.TopicConfig{}))
	return store
}

func batchOf(p batch.Producer, sequence int32, value string) batch.Batch {
	var w batch.Builder
	w.Reset(nil, batch.BuilderOptions{Producer: p, BaseSequence: sequence, LeaderEpoch: batch.None})
	w.Add(time.Now().UnixMilli(), nil, []byte(value))
	return must(w.Finish())
}

// The other broker has a producer with the id of a local one. Its batches are stored, and a retry is not.
func TestGuide_Mirror(t *testing.T) {
	ctx, store := t.Context(), newStore(t)
	shared := must(store.Transactions().NewProducerID(ctx))
	must(store.Append(ctx, orders, batchOf(shared, 0, "local"), oncelog.AppendOptions{}))

	ids := map[int64]int64{}
	for _, b := range []batch.Batch{
		batchOf(shared, 0, "first"),
		batchOf(shared, 0, "first"),
		batchOf(shared, 1, "second"),
		batchOf(batch.NoProducer, batch.None, "plain"),
	} {
		b.Stamp(700, 3) // as the other broker has stored it
		check(mirror(ctx, store, ids, orders, b))
	}

	reader := must(store.NewReader(oncelog.ReaderOptions{Topic: orders.Topic}))
	defer reader.Close()
	var values []string
	for record, err := range reader.Records(ctx) {
		check(err)
		values = append(values, string(record.Value))
	}
	if got, want := strings.Join(values, " "), "local first second plain"; got != want {
		t.Errorf("the partition has %q, want %q", got, want)
	}
}
