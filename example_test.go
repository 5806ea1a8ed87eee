package oncelog_test

import (
	"context"
	"fmt"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
)

// recordsOf builds a batch of records without keys.
func recordsOf(o batch.BuilderOptions, values ...string) batch.Batch {
	var w batch.Builder
	w.Reset(nil, o)
	for _, v := range values {
		w.Add(time.Now().UnixMilli(), nil, []byte(v))
	}
	b, err := w.Finish()
	if err != nil {
		panic(err) // only for no records, or far too many
	}
	return b
}

// A store in memory; leave FS out for one on disk.
func ExampleOpen() {
	ctx := context.Background()
	store, err := oncelog.Open("data", oncelog.Options{FS: oncelog.NewMemFS()})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer store.Close(ctx)

	err = store.CreateTopic(ctx, "orders", oncelog.TopicConfig{
		Partitions:   3,
		Cleanup:      oncelog.CleanupDelete,
		RetentionAge: 7 * 24 * time.Hour,
	})
	if err != nil {
		fmt.Println(err)
		return
	}
	for _, t := range store.Topics() {
		fmt.Println(t.Name, t.Partitions, t.Config.Cleanup)
	}
	// Output: orders [0 1 2] delete
}

// An idempotent producer sends a batch twice: it is stored once.
func ExampleStore_Append() {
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

	o := batch.Plain
	o.Producer, o.BaseSequence = batch.Producer{ID: 1}, 0
	b := recordsOf(o, "apples", "pears")
	for range 2 {
		a, err := store.Append(ctx, oncelog.TopicPartition{Topic: "orders"}, b, oncelog.AppendOptions{})
		fmt.Println(a.BaseOffset, a.LastOffset, a.Duplicate, err)
	}
	// Output:
	// 0 1 false <nil>
	// 0 1 true <nil>
}

// A fetch over two partitions, one of which has no new records.
func ExampleStore_Fetch() {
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
	first := oncelog.TopicPartition{Topic: "orders", Index: 0}
	second := oncelog.TopicPartition{Topic: "orders", Index: 1}
	if _, err := store.Append(ctx, second, recordsOf(batch.Plain, "apples", "pears"), oncelog.AppendOptions{}); err != nil {
		fmt.Println(err)
		return
	}

	results, err := store.Fetch(ctx, []oncelog.FetchRequest{
		{TopicPartition: first, Offset: 0},
		{TopicPartition: second, Offset: 1}, // the batch with this offset is returned completely
	}, oncelog.FetchOptions{WaitMax: time.Second})
	if err != nil {
		fmt.Println(err)
		return
	}
	var records batch.Records
	defer records.Close()
	for _, r := range results {
		if r.Err != nil {
			fmt.Println(r.Err)
			continue
		}
		fmt.Println(r.TopicPartition, "up to", r.HighWatermark)
		for b := range r.Batches() {
			for records.Reset(b); records.Next(); {
				fmt.Println(records.Record().Offset, string(records.Record().Value))
			}
		}
		r.Close()
	}
	// Output:
	// orders-0 up to 0
	// orders-1 up to 2
	// 0 apples
	// 1 pears
}

// Two transactions in one partition with plain records, one aborted, one ongoing. A reader at
// ReadCommitted sees neither, and stops at the ongoing one. Undecided returns its transactional
// id.
func Example_readCommitted() {
	ctx := context.Background()
	store := must(oncelog.Open("data", oncelog.Options{FS: oncelog.NewMemFS()}))
	defer store.Close(ctx)
	check(store.CreateTopic(ctx, "orders", oncelog.TopicConfig{}))
	orders := oncelog.TopicPartition{Topic: "orders"}
	begin := func(id, value string) *oncelog.Txn {
		p := must(store.NewProducer(ctx, oncelog.ProducerOptions{TransactionalID: id}))
		tx := must(p.Begin(ctx))
		ack := must(tx.Send(ctx, "orders", oncelog.Message{Value: []byte(value)}))
		must(ack.Wait(ctx)) // it is in the log
		return tx
	}
	check(begin("first", "never mind").Abort(ctx))
	must(store.Append(ctx, orders, recordsOf(batch.Plain, "apples"), oncelog.AppendOptions{}))
	open := begin("second", "plums")
	must(store.Append(ctx, orders, recordsOf(batch.Plain, "pears"), oncelog.AppendOptions{}))

	show := func(i oncelog.Isolation) {
		reader := must(store.NewReader(oncelog.ReaderOptions{Topic: "orders", Isolation: i}))
		defer reader.Close()
		fmt.Print(i, ":")
		for record, err := range reader.Records(ctx) {
			check(err)
			fmt.Print(" ", string(record.Value))
		}
		fmt.Println()
	}
	show(oncelog.ReadUncommitted)
	show(oncelog.ReadCommitted)
	who, _, err := store.Undecided(orders)
	check(err)
	fmt.Println("waits for", who.TransactionalID)
	check(open.Commit(ctx))
	show(oncelog.ReadCommitted)
	// Output:
	// read_uncommitted: never mind apples plums pears
	// read_committed: apples
	// waits for second
	// read_committed: apples plums pears
}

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

// withWords returns a store with three records in the topic "words".
func withWords(ctx context.Context) (*oncelog.Store, error) {
	store, err := oncelog.Open("data", oncelog.Options{FS: oncelog.NewMemFS()})
	if err != nil {
		return nil, err
	}
	if err = store.CreateTopic(ctx, "words", oncelog.TopicConfig{}); err == nil {
		_, err = store.Append(ctx, oncelog.TopicPartition{Topic: "words"}, recordsOf(batch.Plain, "read", "in", "place"), oncelog.AppendOptions{})
	}
	return store, err
}

// Scan reads records without copying them. Keep nothing of a record but copies.
func ExampleReader_Scan() {
	ctx := context.Background()
	store, err := withWords(ctx)
	if err != nil {
		fmt.Println(err)
		return
	}
	defer store.Close(ctx)

	reader, err := store.NewReader(oncelog.ReaderOptions{Topic: "words"})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer reader.Close()
	var longest string
	err = reader.Scan(ctx, func(r *oncelog.Record) error {
		if len(r.Value) > len(longest) {
			longest = string(r.Value)
		}
		return nil
	})
	fmt.Println(longest, err)
	// Output: place <nil>
}

// Whole batches are read in place with InPlace, and used in View.
func ExampleStore_Fetch_inPlace() {
	ctx := context.Background()
	store, err := withWords(ctx)
	if err != nil {
		fmt.Println(err)
		return
	}
	defer store.Close(ctx)

	request := oncelog.FetchRequest{TopicPartition: oncelog.TopicPartition{Topic: "words"}}
	results, err := store.Fetch(ctx, []oncelog.FetchRequest{request}, oncelog.FetchOptions{InPlace: true})
	if err != nil {
		fmt.Println(err)
		return
	}
	result := &results[0]
	defer result.Close()
	if err = result.Err; err == nil {
		err = result.View(func() error {
			for b := range result.Batches() {
				fmt.Println(b.RecordCount(), "records from offset", b.BaseOffset())
			}
			return nil
		})
	}
	fmt.Println(err)
	// Output:
	// 3 records from offset 0
	// <nil>
}

// A backup can be made while the store is in use, and opens like any store.
func ExampleStore_Snapshot() {
	ctx, fs := context.Background(), oncelog.NewMemFS()
	store, err := oncelog.Open("data", oncelog.Options{FS: fs})
	check(err)
	defer store.Close(ctx)
	check(store.CreateTopic(ctx, "orders", oncelog.TopicConfig{}))
	producer, err := store.NewProducer(ctx, oncelog.ProducerOptions{})
	check(err)
	send := func(value string) {
		_, err := producer.Send(ctx, "orders", oncelog.Message{Value: []byte(value)})
		check(err)
		check(producer.Flush(ctx))
	}

	send("apples")
	check(store.Snapshot(ctx, "backup"))
	send("pears") // not in the backup

	backup, err := oncelog.Open("backup", oncelog.Options{FS: fs})
	check(err)
	defer backup.Close(ctx)
	orders, err := backup.NewReader(oncelog.ReaderOptions{Topic: "orders"})
	check(err)
	defer orders.Close()
	for order, err := range orders.Records(ctx) {
		check(err)
		fmt.Println(order.Offset, string(order.Value))
	}
	// Output: 0 apples
}
