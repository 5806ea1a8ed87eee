package oncelog_test

import (
	"context"
	"fmt"

	"github.com/oncelog/oncelog"
)

// A compacted topic keeps the newest record of each key, so a program can build a table from it at
// every start, and then follow its changes. A record without a value deletes its key.
func Example_table() {
	ctx := context.Background()
	store, err := oncelog.Open("data", oncelog.Options{FS: oncelog.NewMemFS()})
	check(err)
	defer store.Close(ctx)
	check(store.CreateTopic(ctx, "prices", oncelog.TopicConfig{Cleanup: oncelog.CleanupCompact}))
	producer, err := store.NewProducer(ctx, oncelog.ProducerOptions{})
	check(err)
	set := func(key string, value []byte) {
		_, err := producer.Send(ctx, "prices", oncelog.Message{Key: []byte(key), Value: value})
		check(err)
		check(producer.Flush(ctx))
	}
	set("apples", []byte("3"))
	set("pears", []byte("4"))
	set("plums", []byte("6"))
	set("apples", []byte("2"))
	set("plums", nil)

	// The store does this in the background, when enough is new.
	result, err := store.Compact(ctx, oncelog.TopicPartition{Topic: "prices"}, oncelog.CompactOptions{Active: true})
	check(err)
	fmt.Println("removed:", result.RecordsRemoved)

	table := map[string]string{}
	apply := func(r *oncelog.Record) {
		if r.Value == nil {
			delete(table, string(r.Key))
		} else {
			table[string(r.Key)] = string(r.Value)
		}
	}
	reader, err := store.NewReader(oncelog.ReaderOptions{Topic: "prices", Isolation: oncelog.ReadCommitted})
	check(err)
	defer reader.Close()
	for record, err := range reader.Records(ctx) { // ends at the end of the topic
		check(err)
		apply(record)
	}
	fmt.Println("built:", table)

	set("pears", []byte("5"))
	for record, err := range reader.Follow(ctx) { // goes on from there, and waits
		check(err)
		apply(record)
		if fmt.Println("changed:", table); table["pears"] == "5" {
			break
		}
	}
	// Output:
	// removed: 2
	// built: map[apples:2 pears:4]
	// changed: map[apples:2 pears:5]
}
