package oncelog_test

import (
	"context"
	"fmt"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
)

// Three batches for two partitions share one flush.
func ExampleStore_AppendAll() {
	ctx := context.Background()
	store, err := oncelog.Open("data", oncelog.Options{FS: oncelog.NewMemFS()})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer store.Close(ctx)
	if err := store.CreateTopic(ctx, "orders", oncelog.TopicConfig{Partitions: 2}); err != nil {
		fmt.Println(err)
		return
	}

	first, second := oncelog.TopicPartition{Topic: "orders"}, oncelog.TopicPartition{Topic: "orders", Index: 1}
	list := []oncelog.Submission{
		{Partition: first, Batch: recordsOf(batch.Plain, "apples", "pears")},
		{Partition: first, Batch: recordsOf(batch.Plain, "plums")},
		{Partition: second, Batch: recordsOf(batch.Plain, "figs")},
	}
	if err := store.AppendAll(ctx, list, oncelog.AppendOptions{}); err != nil {
		fmt.Println(err) // the first of the errors in the list
	}
	for _, s := range list {
		fmt.Println(s.Partition, s.Appended.BaseOffset, s.Err)
	}
	// Output:
	// orders-0 0 <nil>
	// orders-0 2 <nil>
	// orders-1 0 <nil>
}

// The records are encoded where they are stored, without a Builder or a buffer.
func ExamplePartition_AppendDraft() {
	ctx := context.Background()
	store, err := oncelog.Open("data", oncelog.Options{FS: oncelog.NewMemFS()})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer store.Close(ctx)
	if err := store.CreateTopic(ctx, "orders", oncelog.TopicConfig{}); err != nil {
		fmt.Println(err)
		return
	}
	orders, err := store.Find(oncelog.TopicPartition{Topic: "orders"})
	if err != nil {
		fmt.Println(err)
		return
	}

	now := time.Now().UnixMilli()
	draft := batch.Draft{BuilderOptions: batch.Plain, Records: []batch.DraftRecord{
		{Timestamp: now, Key: []byte("ada"), Value: []byte("apples")},
		{Timestamp: now, Key: []byte("bo"), Value: []byte("pears")},
	}}
	a, err := orders.AppendDraft(ctx, &draft, oncelog.AppendOptions{})
	fmt.Println(a.BaseOffset, a.LastOffset, err)
	// Output: 0 1 <nil>
}
