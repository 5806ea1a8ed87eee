package oncelog_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
)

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

// Consume, transform, produce, exactly once: the results and the position in the orders are
// committed together. If the program is killed at any time and started again, it continues
// after the last committed transaction, and no reader sees the results of an unfinished one.
func Example_exactlyOnce() {
	ctx := context.Background()
	store := shop(ctx)
	defer store.Close(ctx)

	producer := must(store.NewProducer(ctx, oncelog.ProducerOptions{TransactionalID: "billing"})) // fences the previous instance, and ends its transaction
	defer producer.Close(ctx)
	orders := must(store.NewReader(oncelog.ReaderOptions{Topic: "orders", FollowNewPartitions: true, Group: "billing", Isolation: oncelog.ReadCommitted}))
	defer orders.Close()
	for {
		n := 0
		err := producer.Transact(ctx, func(ctx context.Context, tx *oncelog.Txn) error {
			for order, err := range orders.Records(ctx) {
				if err != nil {
					return err
				}
				bill := oncelog.Message{Key: order.Key, Value: append([]byte("bill for "), order.Value...)}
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

	bills := must(store.NewReader(oncelog.ReaderOptions{Topic: "bills", Isolation: oncelog.ReadCommitted}))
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
	reader := must(store.NewReader(oncelog.ReaderOptions{Topic: "account", Isolation: oncelog.ReadCommitted}))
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
