package oncelog_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/log/bucket"
	"github.com/oncelog/oncelog/txn"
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

	request := oncelog.FetchRequest{Topic: "words"}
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

// A store loses its disk, and is rebuilt from its bucket. Use s3bucket.Open for a bucket in S3.
func ExampleRestore() {
	ctx := context.Background()
	elsewhere := oncelog.NewMemFS()
	check(elsewhere.Mkdir("bucket", 0o700))
	tier := oncelog.TierOptions{Bucket: must(bucket.NewDir(elsewhere, "bucket"))}

	store := must(oncelog.Open("data", oncelog.Options{FS: oncelog.NewMemFS(), Tier: tier}))
	check(store.CreateTopic(ctx, "orders", oncelog.TopicConfig{}))
	producer := must(store.NewProducer(ctx, oncelog.ProducerOptions{}))
	must(producer.Send(ctx, "orders", oncelog.Message{Value: []byte("apples")}))
	check(producer.Close(ctx))
	check(store.SyncTier(ctx)) // writes a restore point now, and not within a minute
	check(store.Close(ctx))

	disk := oncelog.NewMemFS()
	point := must(oncelog.Restore(ctx, tier.Bucket, "data", oncelog.RestoreOptions{FS: disk}))
	fmt.Println("topics:", point.Topics)

	store = must(oncelog.Open("data", oncelog.Options{FS: disk, Tier: tier}))
	defer store.Close(ctx)
	reader := must(store.NewReader(oncelog.ReaderOptions{Topic: "orders"}))
	defer reader.Close()
	for record, err := range reader.Records(ctx) {
		check(err)
		fmt.Printf("%s\n", record.Value)
	}
	// Output:
	// topics: 1
	// apples
}

// must returns v and panics on an error. It keeps the examples short.
func must[T any](v T, err error) T {
	check(err)
	return v
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

// shop returns a store with a topic of orders, which has records, and one of bills.
func shop(ctx context.Context) *oncelog.Store {
	store := must(oncelog.Open("data", oncelog.Options{FS: oncelog.NewMemFS()}))
	check(store.CreateTopic(ctx, "orders", oncelog.TopicConfig{}))
	check(store.CreateTopic(ctx, "bills", oncelog.TopicConfig{Partitions: 3}))
	p := must(store.NewProducer(ctx, oncelog.ProducerOptions{}))
	defer p.Close(ctx)
	for _, order := range []string{"apples", "pears", "plums"} {
		must(p.Send(ctx, "orders", oncelog.Message{Key: []byte(order), Value: []byte(order)}))
	}
	check(p.Flush(ctx))
	return store
}

// This is the loop of Store.RunPipeline by hand, for programs that need control over its transactions. The results
// and the position in the orders are committed together. If the program is killed at any time and started again, it
// continues after the last committed transaction, and no reader sees the results of an unfinished one.
func Example_exactlyOnce() {
	ctx := context.Background()
	store := shop(ctx)
	defer store.Close(ctx)

	producer := must(store.NewProducer(ctx, oncelog.ProducerOptions{TransactionalID: "billing"})) // fences the previous instance, and ends its transaction
	defer producer.Close(ctx)
	orders := must(store.NewReader(oncelog.ReaderOptions{Topic: "orders", Group: "billing"}))
	defer orders.Close()
	for {
		n := 0
		err := producer.Transact(ctx, func(ctx context.Context, tx *oncelog.Txn) error {
			for order, err := range orders.Records(ctx) {
				if err != nil {
					return err
				}
				bill := oncelog.Message{Value: fmt.Appendf(nil, "bill for %.100s", order.Value)}
				if _, err := tx.Send(ctx, "bills", bill); err != nil {
					return err
				}
				if n++; n == 2 {
					break
				}
			}
			return tx.SendOffsets(ctx, "billing", orders.Offsets()...)
		})
		check(err)
		if n == 0 {
			break
		}
		fmt.Println("committed", n)
	}

	bills := must(store.NewReader(oncelog.ReaderOptions{Topic: "bills"}))
	defer bills.Close()
	for bill, err := range bills.Records(ctx) {
		check(err)
		fmt.Println(string(bill.Value))
	}
	// Unordered output:
	// committed 2
	// committed 1
	// bill for apples
	// bill for pears
	// bill for plums
}

// At least once: the offset is committed when the work is done. If the program is killed in
// between, the work is done again.
func Example_atLeastOnce() {
	ctx := context.Background()
	store := shop(ctx)
	defer store.Close(ctx)

	orders := must(store.NewReader(oncelog.ReaderOptions{Topic: "orders", Group: "mailing"}))
	defer orders.Close()
	for order, err := range orders.Records(ctx) {
		check(err)
		fmt.Println("mail for", string(order.Value)) // the work
		check(store.Groups().Commit(ctx, "mailing", orders.Offsets(), oncelog.CommitOptions{}))
	}
	// Output:
	// mail for apples
	// mail for pears
	// mail for plums
}

// At most once: the offset is committed before the work is done. If the program is killed in
// between, it is never done.
func Example_atMostOnce() {
	ctx := context.Background()
	store := shop(ctx)
	defer store.Close(ctx)

	orders := must(store.NewReader(oncelog.ReaderOptions{Topic: "orders", Group: "ringing"}))
	defer orders.Close()
	for order, err := range orders.Records(ctx) {
		check(err)
		check(store.Groups().Commit(ctx, "ringing", orders.Offsets(), oncelog.CommitOptions{}))
		fmt.Println("ring for", string(order.Value)) // the work
	}
	// Output:
	// ring for apples
	// ring for pears
	// ring for plums
}

// Event sourcing: a decision is stored only if there is no other decision since the log was
// read.
func ExampleExpectOffset() {
	ctx := context.Background()
	store := must(oncelog.Open("data", oncelog.Options{FS: oncelog.NewMemFS()}))
	defer store.Close(ctx)
	check(store.CreateTopic(ctx, "account", oncelog.TopicConfig{}))
	account := oncelog.TopicPartition{Topic: "account"}

	seen := int64(0) // two writers have read up to here
	for _, event := range []string{"withdraw 10", "withdraw 20"} {
		_, err := store.Append(ctx, account, recordsOf(batch.Plain, event), oncelog.AppendOptions{Expect: oncelog.ExpectOffset(seen)})
		fmt.Println(event+":", err)
	}
	// Output:
	// withdraw 10: <nil>
	// withdraw 20: log: the log does not end where the append expects it: at offset 1, not 0
}

// A program whose source keeps its records can ask at the start how many of them are in the
// log. With a producer id of its own and one sequence per record it continues there, exactly
// once and without transactions. A partition forgets a producer that is idle for longer than
// ProducerExpiration, so that must be longer than any downtime of the program.
func ExamplePartition_Producer() {
	ctx := context.Background()
	options := oncelog.Options{FS: oncelog.NewMemFS(), ProducerExpiration: 10 * 365 * 24 * time.Hour}
	target := oncelog.TopicPartition{Topic: "copy"}
	source := bytes.Fields([]byte("a b c d e"))
	identity := batch.NoProducer // kept with the source

	run := func(until int) {
		store := must(oncelog.Open("data", options))
		defer store.Close(ctx)
		if identity == batch.NoProducer {
			check(store.CreateTopic(ctx, target.Topic, oncelog.TopicConfig{}))
			identity = must(store.Transactions().NewProducerID(ctx))
		}
		next := 0
		partition := must(store.Find(target))
		info, known, err := partition.Producer(identity.ID)
		if check(err); known {
			next = int(info.LastSequence) + 1
		}
		fmt.Println("continues at", next)
		for ; next < until; next++ {
			o := batch.Plain
			o.Producer, o.BaseSequence = identity, int32(next)
			must(partition.Append(ctx, recordsOf(o, string(source[next])), oncelog.AppendOptions{}))
		}
	}
	run(3)
	run(5)
	// Output:
	// continues at 0
	// continues at 3
}

// Readers at ReadCommitted get no new records: which transaction do they wait for?
func ExampleStore_Undecided() {
	ctx := context.Background()
	store := shop(ctx)
	defer store.Close(ctx)
	orders := oncelog.TopicPartition{Topic: "orders"}

	producer := must(store.NewProducer(ctx, oncelog.ProducerOptions{TransactionalID: "import"}))
	defer producer.Close(ctx)
	tx := must(producer.Begin(ctx))
	must(tx.SendTo(ctx, orders, oncelog.Message{Value: []byte("quinces")}))
	check(producer.Flush(ctx))

	u, held, err := store.Undecided(orders)
	check(err)
	fmt.Println(held, u.TransactionalID, "at offset", u.Offset, "since", time.Since(u.Since).Round(time.Minute), "with", u.Bytes, "bytes after it")
	check(tx.Commit(ctx))
	_, held, err = store.Undecided(orders)
	check(err)
	fmt.Println(held)
	// Output:
	// true import at offset 3 since 0s with 75 bytes after it
	// false
}

// Poll returns the available records, up to a limit, and waits only if there are none.
func ExampleReader_Poll() {
	ctx := context.Background()
	store := must(oncelog.Open("data", oncelog.Options{FS: oncelog.NewMemFS()}))
	defer store.Close(ctx)
	check(store.CreateTopic(ctx, "orders", oncelog.TopicConfig{}))
	must(store.Append(ctx, oncelog.TopicPartition{Topic: "orders"}, recordsOf(batch.Plain, "apples", "pears", "plums"), oncelog.AppendOptions{}))

	orders := must(store.NewReader(oncelog.ReaderOptions{Topic: "orders"}))
	defer orders.Close()
	for range 2 {
		records := must(orders.Poll(ctx, 2))
		fmt.Println(len(records), "from offset", records[0].Offset)
	}
	// Output:
	// 2 from offset 0
	// 1 from offset 2
}

// A transaction that is committed only if no other writer has appended since the account was
// read.
func ExampleTxn_Expect() {
	ctx := context.Background()
	store := must(oncelog.Open("data", oncelog.Options{FS: oncelog.NewMemFS()}))
	defer store.Close(ctx)
	check(store.CreateTopic(ctx, "account", oncelog.TopicConfig{}))
	account := oncelog.TopicPartition{Topic: "account"}
	producer := must(store.NewProducer(ctx, oncelog.ProducerOptions{TransactionalID: "teller"}))
	defer producer.Close(ctx)
	reader := must(store.NewReader(oncelog.ReaderOptions{Topic: "account"}))
	defer reader.Close()

	for try := 1; ; try++ {
		err := producer.Transact(ctx, func(ctx context.Context, tx *oncelog.Txn) error {
			for _, err := range reader.Records(ctx) { // bring the balance up to date
				if err != nil {
					return err
				}
			}
			if try == 1 { // another writer is faster
				must(store.Append(ctx, account, recordsOf(batch.Plain, "withdraw 10"), oncelog.AppendOptions{}))
			}
			next, _ := reader.Position(account)
			if err := tx.Expect(ctx, account, next); err != nil {
				return err
			}
			_, err := tx.SendTo(ctx, account, oncelog.Message{Value: []byte("withdraw 20")})
			return err
		})
		fmt.Println("conflict:", errors.Is(err, oncelog.ErrUnexpectedEnd))
		if err == nil {
			return
		}
	}
	// Output:
	// conflict: true
	// conflict: false
}

// A compacted topic keeps the newest record of each key, so a program can fill a map from it at every start, and then
// follow its changes. A record without a value deletes its key. For lookups without a map, use Store.OpenTable.
func Example_table() {
	ctx := context.Background()
	store, err := oncelog.Open("data", oncelog.Options{FS: oncelog.NewMemFS()})
	check(err)
	defer store.Close(ctx)
	// Without CompactionLagMax, a start could have to read the changes of a whole week.
	check(store.CreateTopic(ctx, "prices", oncelog.TopicConfig{Cleanup: oncelog.CleanupCompact, CompactionLagMax: time.Hour}))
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
	// ReadTopic waits for ongoing transactions. A Reader would stop at the oldest one, and miss what lies behind it.
	var next int64 // With several partitions, keep this for each, and use Reader.Seek.
	check(store.ReadTopic(ctx, "prices", func(record *oncelog.Record) error {
		apply(record)
		next = record.Offset + 1
		return nil
	}))
	fmt.Println("built:", table)

	reader, err := store.NewReader(oncelog.ReaderOptions{Topic: "prices", Start: oncelog.AtOffset(next)})
	check(err)
	defer reader.Close()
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

// Workers share the records of one partition. Each accepts its record in the transaction that sends the
// result, so every order gets exactly one bill, even if the program is killed at any time.
func ExampleTxn_Accept() {
	ctx := context.Background()
	store := shop(ctx)
	defer store.Close(ctx)

	queue := must(store.NewQueue(ctx, oncelog.QueueOptions{Group: "billing", Topic: "orders"}))
	defer queue.Close(ctx)
	var workers sync.WaitGroup
	for i := range 3 {
		workers.Go(func() {
			producer := must(store.NewProducer(ctx, oncelog.ProducerOptions{TransactionalID: fmt.Sprint("billing-", i)}))
			defer producer.Close(ctx)
			order := must(queue.Receive(ctx)) // a real worker does this in a loop
			check(producer.Transact(ctx, func(ctx context.Context, tx *oncelog.Txn) error {
				_, err := tx.Send(ctx, "bills", oncelog.Message{Value: fmt.Appendf(nil, "bill for %.100s", order.Value)})
				return errors.Join(err, tx.Accept(ctx, order))
			}))
		})
	}
	workers.Wait()

	bills := must(store.NewReader(oncelog.ReaderOptions{Topic: "bills"}))
	defer bills.Close()
	for bill, err := range bills.Records(ctx) {
		check(err)
		fmt.Println(string(bill.Value))
	}
	// Unordered output:
	// bill for apples
	// bill for pears
	// bill for plums
}

// A released record is delivered again. An accepted or rejected one is not.
func ExampleQueue() {
	ctx := context.Background()
	store := shop(ctx)
	defer store.Close(ctx)

	queue := must(store.NewQueue(ctx, oncelog.QueueOptions{Group: "packing", Topic: "orders"}))
	defer queue.Close(ctx)
	for range 4 {
		order := must(queue.Receive(ctx))
		fmt.Printf("%s, attempt %d\n", order.Value, order.Count)
		switch {
		case string(order.Value) != "pears":
			check(queue.Accept(ctx, order))
		case order.Count == 1:
			check(queue.Release(ctx, order))
		default:
			check(queue.Reject(ctx, order))
		}
	}
	// Output:
	// apples, attempt 1
	// pears, attempt 1
	// pears, attempt 2
	// plums, attempt 1
}

// A pool runs each job in a transaction. A job that fails waits, and is then tried again.
func ExampleStore_RunPool() {
	ctx := context.Background()
	store := shop(ctx)
	defer store.Close(ctx)

	running, stop := context.WithCancel(ctx)
	var pool sync.WaitGroup
	pool.Go(func() {
		options := oncelog.PoolOptions{Queue: oncelog.QueueOptions{Group: "billing", Topic: "orders"}}
		check(store.RunPool(running, options, func(ctx context.Context, order *oncelog.Delivery, tx *oncelog.Txn) error {
			if string(order.Value) == "pears" && order.Count == 1 {
				return oncelog.RetryAfter(10*time.Millisecond, errors.New("the price is not known yet"))
			}
			_, err := tx.Send(ctx, "bills", oncelog.Message{Value: fmt.Appendf(nil, "bill for %.100s, attempt %d", order.Value, order.Count)})
			return err
		}))
	})

	bills := must(store.NewReader(oncelog.ReaderOptions{Topic: "bills"}))
	defer bills.Close()
	for range 3 {
		fmt.Println(string(must(bills.Next(ctx)).Value))
	}
	stop()
	pool.Wait()
	// Unordered output:
	// bill for apples, attempt 1
	// bill for plums, attempt 1
	// bill for pears, attempt 2
}

// withOrders returns a store in memory with the topic orders. A store opens its coordinator itself.
func withOrders(ctx context.Context) *oncelog.Store {
	store, err := oncelog.Open("data", oncelog.Options{FS: oncelog.NewMemFS()})
	check(err)
	check(store.CreateTopic(ctx, "orders", oncelog.TopicConfig{}))
	return store
}

// sendOrder appends the first batch of a transaction to orders, as the Produce handler of a broker does.
// That adds the partition to the transaction.
func sendOrder(ctx context.Context, store *oncelog.Store, id string, p batch.Producer, value string) {
	var w batch.Builder
	w.Reset(nil, batch.BuilderOptions{Producer: p, LeaderEpoch: batch.None, Transactional: true})
	w.Add(time.Now().UnixMilli(), nil, []byte(value))
	b, err := w.Finish()
	check(err)
	_, err = store.Append(ctx, oncelog.TopicPartition{Topic: "orders"}, b, oncelog.AppendOptions{TransactionalID: id})
	check(err)
}

// A producer aborts one transaction and commits another. Each end gives it a new epoch.
func ExampleStore_Transactions_end() {
	ctx := context.Background()
	store := withOrders(ctx)
	defer store.Close(ctx)
	coordinator := store.Transactions()

	producer, err := coordinator.InitProducerID(ctx, "shop", txn.InitOptions{})
	check(err)
	sendOrder(ctx, store, "shop", producer, "pears")
	producer, err = coordinator.End(ctx, "shop", producer, txn.EndOptions{Commit: false, TV2: true})
	check(err)
	sendOrder(ctx, store, "shop", producer, "apples")
	producer, err = coordinator.End(ctx, "shop", producer, txn.EndOptions{Commit: true, TV2: true})
	check(err)
	fmt.Println("the next transaction has epoch", producer.Epoch)

	reader, err := store.NewReader(oncelog.ReaderOptions{Topic: "orders"})
	check(err)
	defer reader.Close()
	for record, err := range reader.Records(ctx) {
		check(err)
		fmt.Printf("committed: %s\n", record.Value)
	}
	// Output:
	// the next transaction has epoch 2
	// committed: apples
}

// A new producer fences the previous one with the same transactional id, and aborts its transaction.
func ExampleStore_Transactions_fence() {
	ctx := context.Background()
	store := withOrders(ctx)
	defer store.Close(ctx)
	coordinator := store.Transactions()

	previous, err := coordinator.InitProducerID(ctx, "shop", txn.InitOptions{})
	check(err)
	sendOrder(ctx, store, "shop", previous, "pears")

	_, err = coordinator.InitProducerID(ctx, "shop", txn.InitOptions{Wait: true})
	check(err)
	_, err = coordinator.End(ctx, "shop", previous, txn.EndOptions{Commit: true, TV2: true})
	fmt.Println("fenced:", errors.Is(err, txn.ErrProducerFenced))
	fmt.Println("class:", txn.ClassOf(err))
	// Output:
	// fenced: true
	// class: fatal
}

// An operator finds an ongoing transaction that holds up consumers, and aborts it.
func ExampleStore_Transactions_list() {
	ctx := context.Background()
	store := withOrders(ctx)
	defer store.Close(ctx)
	coordinator := store.Transactions()

	producer, err := coordinator.InitProducerID(ctx, "shop", txn.InitOptions{})
	check(err)
	sendOrder(ctx, store, "shop", producer, "pears")

	ongoing := txn.Filter{States: []txn.State{txn.Ongoing}}
	for _, d := range coordinator.List(ongoing) {
		fmt.Println(d.TransactionalID, "is writing to", d.Partitions)
		check(coordinator.Abort(ctx, d.TransactionalID))
	}
	fmt.Println("ongoing:", len(coordinator.List(ongoing)))
	// Output:
	// shop is writing to [orders-0]
	// ongoing: 0
}

// answerInOrder serves the requests of one connection. next reads a request, and reply writes an answer.
func answerInOrder(ctx context.Context, p *oncelog.Producer, next func() (id string, m oncelog.Message, ok bool), reply func(int64, error)) {
	type inFlight struct {
		ack oncelog.Ack
		err error
	}
	requests := make(chan inFlight, 1000) // A client that reads no answers is held up here.
	go func() {
		defer close(requests)
		for id, m, ok := next(); ok; id, m, ok = next() {
			ack, _, err := p.SendOnceAsync(ctx, "orders", id, m)
			requests <- inFlight{ack, err}
		}
	}()
	for r := range requests {
		if r.err != nil {
			reply(-1, r.err)
		} else {
			reply(r.ack.Wait(ctx))
		}
	}
}

// A connection has four requests in flight, and the third repeats the first.
func ExampleProducer_SendOnceAsync() {
	ctx := context.Background()
	store, err := oncelog.Open("data", oncelog.Options{FS: oncelog.NewMemFS()})
	if err != nil {
		panic(err)
	}
	defer store.Close(ctx)
	if err := store.CreateTopic(ctx, "orders", oncelog.TopicConfig{}); err != nil {
		panic(err)
	}
	producer, err := store.NewProducer(ctx, oncelog.ProducerOptions{})
	if err != nil {
		panic(err)
	}
	ids := []string{"a", "b", "a", "c"}
	next := func() (id string, m oncelog.Message, ok bool) {
		if len(ids) == 0 {
			return "", m, false
		}
		id, ids = ids[0], ids[1:]
		return id, oncelog.Message{Value: []byte("order " + id)}, true
	}
	answerInOrder(ctx, producer, next, func(offset int64, err error) { fmt.Println(offset, err) })
	// Output:
	// 0 <nil>
	// 1 <nil>
	// 0 <nil>
	// 2 <nil>
}
