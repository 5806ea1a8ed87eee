package oncelog_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/log"
)

// Each order gets exactly one bill, even if the program is killed at any time and started again.
func ExampleStore_RunPipeline() {
	ctx := context.Background()
	store := shop(ctx)
	defer store.Close(ctx)

	// Without StopAtEnd, the pipeline waits for new orders until ctx ends.
	check(store.RunPipeline(ctx, oncelog.PipelineOptions{Group: "billing", Topic: "orders", StopAtEnd: true},
		func(ctx context.Context, order *oncelog.Record, out *oncelog.Output) error {
			// A message that is too large would end the pipeline at this order, so the text has a limit.
			return out.Send("bills", oncelog.Message{Value: fmt.Appendf(nil, "bill for %.100s", order.Value)})
		}))

	check(store.ReadTopic(ctx, "bills", func(bill *oncelog.Record) error {
		fmt.Println(string(bill.Value))
		return nil
	}))
	// Unordered output:
	// bill for apples
	// bill for pears
	// bill for plums
}

// A pipeline adds up the payments of each customer in a table. The totals survive a power loss.
func ExampleStore_RunPipeline_totals() {
	ctx := context.Background()
	disk := oncelog.NewMemFS()
	store := must(oncelog.Open("data", oncelog.Options{FS: disk}))
	defer store.Close(ctx)
	check(store.CreateTopic(ctx, "payments", oncelog.TopicConfig{Partitions: 4}))
	sendPairs(ctx, store, "payments", "alice=10", "bob=5", "alice=7")
	check(addUp(ctx, store))
	sendPairs(ctx, store, "payments", "bob=1")

	restarted := must(oncelog.Open("data", oncelog.Options{FS: disk.CrashClone(oncelog.CrashOptions{})}))
	defer restarted.Close(ctx)
	sendPairs(ctx, restarted, "payments", "alice=3", "bob=2")
	check(addUp(ctx, restarted))

	totals := must(restarted.OpenTable(ctx, "totals"))
	defer totals.Close()
	for _, customer := range []string{"alice", "bob"} {
		fmt.Printf("%s %s\n", customer, must(totals.Get(ctx, []byte(customer))))
	}
	// Output:
	// alice 20
	// bob 8
}

// addUp keeps a total for each customer. The key of a payment is the customer's name.
func addUp(ctx context.Context, store *oncelog.Store) error {
	if err := errors.Join(store.EnsureTopic(ctx, "totals", tableConfig), store.EnsureTopic(ctx, "dead", oncelog.TopicConfig{})); err != nil {
		return err
	}
	o := oncelog.PipelineOptions{Group: "totals", Topic: "payments", Tables: []string{"totals"}, StopAtEnd: true}
	return store.RunPipeline(ctx, o, func(ctx context.Context, payment *oncelog.Record, out *oncelog.Output) error {
		amount, err := amountOf(payment)
		if err != nil {
			return out.Send("dead", deadLetter(payment, err))
		}
		stored, err := out.Get("totals", payment.Key)
		if err != nil {
			return err
		}
		total, _ := strconv.ParseInt(string(stored), 10, 64) // A new customer has no value, which gives 0.
		return out.Put("totals", payment.Key, fmt.Append(nil, total+amount))
	})
}

// A request waits until the pipeline has handled its payment, and reads the new total.
func ExampleAck_WaitHandled() {
	ctx := context.Background()
	store := must(oncelog.Open("data", oncelog.Options{FS: oncelog.NewMemFS()}))
	defer store.Close(ctx)
	check(store.CreateTopic(ctx, "payments", oncelog.TopicConfig{}))
	sendPairs(ctx, store, "payments", "alice=10")
	check(addUp(ctx, store))
	totals := must(store.OpenTable(ctx, "totals"))
	defer totals.Close()
	producer := must(store.NewProducer(ctx, oncelog.ProducerOptions{}))

	var pipeline sync.WaitGroup
	defer pipeline.Wait()
	pipeline.Go(func() { // A service leaves out StopAtEnd instead, and its pipeline runs all the time.
		check(must(store.Find(oncelog.TopicPartition{Topic: "payments"})).Wait(ctx, log.FrontierHighWatermark, 2))
		check(addUp(ctx, store))
	})
	fmt.Printf("%s\n", must(pay(ctx, producer, totals, oncelog.Message{Key: []byte("alice"), Value: []byte("7")})))
	// Output: 17
}

// pay stores a payment, and returns a total that includes it.
func pay(ctx context.Context, producer *oncelog.Producer, totals *oncelog.Table, payment oncelog.Message) ([]byte, error) {
	ack, err := producer.Send(ctx, "payments", payment)
	if err != nil {
		return nil, err
	}
	if err := ack.WaitHandled(ctx, "totals"); err != nil { // "totals" is the pipeline's group.
		return nil, err
	}
	return totals.Get(ctx, payment.Key)
}

// A pipeline joins each order with the present price of its item, which other producers write.
func ExampleOutput_Get() {
	ctx := context.Background()
	store := shop(ctx)
	defer store.Close(ctx)
	check(store.CreateTopic(ctx, "prices", oncelog.TopicConfig{Cleanup: oncelog.CleanupCompact}))
	check(store.CreateTopic(ctx, "dead", oncelog.TopicConfig{}))
	sendPairs(ctx, store, "prices", "apples=2.00", "pears=3.00", "apples=2.50")

	o := oncelog.PipelineOptions{Group: "billing", Topic: "orders", Tables: []string{"prices"}, StopAtEnd: true}
	err := store.RunPipeline(ctx, o, func(ctx context.Context, order *oncelog.Record, out *oncelog.Output) error {
		price, err := out.Get("prices", order.Value)
		if err != nil || price == nil { // If the table itself has failed, the pipeline stops and commits no dead letter.
			return out.Send("dead", deadLetter(order, cmp.Or(err, errors.New("the item has no price"))))
		}
		return out.Send("bills", oncelog.Message{Value: fmt.Appendf(nil, "%.100s: %.20s", order.Value, price)})
	})
	check(err)

	for _, topic := range []string{"bills", "dead"} {
		check(store.ReadTopic(ctx, topic, func(r *oncelog.Record) error {
			fmt.Printf("%s: %s\n", topic, r.Value)
			return nil
		}))
	}
	// Unordered output:
	// bills: apples: 2.50
	// bills: pears: 3.00
	// dead: plums
}

// amountOf validates a payment record, and returns its amount.
func amountOf(r *oncelog.Record) (int64, error) {
	if len(r.Key) == 0 || len(r.Key) > 256 || len(r.Value) > 20 {
		return 0, errors.New("the key is missing, or the key or the value is too long")
	}
	return strconv.ParseInt(string(r.Value), 10, 32)
}

// deadLetter returns a message about a bad record. A copy of the whole record could be too large for any topic, so the
// message has only the first kilobyte of the key and of the value, and names the offset of the original.
func deadLetter(r *oncelog.Record, cause error) oncelog.Message {
	const limit = 1 << 10
	return oncelog.Message{
		Key: r.Key[:min(len(r.Key), limit)], Value: r.Value[:min(len(r.Value), limit)],
		Headers: []batch.RecordHeader{
			{Key: "source", Value: fmt.Appendf(nil, "%s, offset %d", r.TopicPartition, r.Offset)},
			{Key: "error", Value: fmt.Appendf(nil, "%.200s", cause)},
		},
	}
}

// A pipeline counts the clicks of each minute in a table, and sends each count when its minute has ended.
func ExampleStore_RunPipeline_windows() {
	ctx := context.Background()
	store := must(oncelog.Open("data", oncelog.Options{FS: oncelog.NewMemFS()}))
	defer store.Close(ctx)
	check(store.CreateTopic(ctx, "clicks", oncelog.TopicConfig{}))
	check(store.CreateTopic(ctx, "counts", oncelog.TopicConfig{}))
	check(store.CreateTopic(ctx, "windows", tableConfig))
	producer := must(store.NewProducer(ctx, oncelog.ProducerOptions{}))
	noon := time.Date(2026, time.January, 2, 12, 0, 0, 0, time.UTC)
	for _, at := range []time.Time{noon, noon.Add(59 * time.Second), noon.Add(time.Minute), time.Now().Add(10 * time.Minute)} {
		must(producer.Send(ctx, "clicks", oncelog.Message{Timestamp: at}))
	}
	check(producer.Close(ctx))

	check(countPerMinute(ctx, store)) // The window of the last click stays open.

	check(store.ReadTopic(ctx, "counts", func(r *oncelog.Record) error {
		fmt.Printf("%s: %s\n", r.Key, r.Value)
		return nil
	}))
	// Unordered output:
	// 2026-01-02T12:00:00Z: 2
	// 2026-01-02T12:01:00Z: 1
}

// countPerMinute sends the number of clicks in each minute to the topic "counts", five seconds after that minute has ended.
func countPerMinute(ctx context.Context, store *oncelog.Store) error {
	o := oncelog.PipelineOptions{Group: "counting", Topic: "clicks", Tables: []string{"windows"}, StopAtEnd: true}
	o.Tick = func(ctx context.Context, worker int, caughtUp time.Time, out *oncelog.Output) error {
		return out.Each("windows", nil, func(key, count []byte) error {
			seconds, _ := strconv.ParseInt(string(key), 10, 64)
			start := time.Unix(seconds, 0).UTC()
			if caughtUp.Before(start.Add(time.Minute + 5*time.Second)) {
				return nil // The window is still open.
			}
			if err := out.Send("counts", oncelog.Message{Key: start.AppendFormat(nil, time.RFC3339), Value: count}); err != nil {
				return err
			}
			return out.Put("windows", key, nil) // A nil value deletes the row.
		})
	}
	return store.RunPipeline(ctx, o, func(ctx context.Context, click *oncelog.Record, out *oncelog.Output) error {
		key := fmt.Append(nil, time.UnixMilli(click.Timestamp).Truncate(time.Minute).Unix())
		stored, err := out.Get("windows", key)
		if err != nil {
			return err
		}
		count, _ := strconv.Atoi(string(stored)) // A new window has no row, which gives 0.
		return out.Put("windows", key, fmt.Append(nil, count+1))
	})
}

// One pipeline passes the records of two topics to another system, with one request for each transaction.
func ExampleStore_RunPipeline_flush() {
	ctx := context.Background()
	store := shop(ctx)
	defer store.Close(ctx)
	sendPairs(ctx, store, "bills", "apples=2.50")

	check(export(ctx, store, func(_ context.Context, rows []*oncelog.Record) error {
		for _, r := range rows {
			fmt.Printf("%s: %s\n", r.Topic, r.Value)
		}
		return nil
	}))
	// Unordered output:
	// orders: apples
	// orders: pears
	// orders: plums
	// bills: 2.50
}

// export calls upsert with many records at once. After a crash or a stop, upsert gets some records again.
func export(ctx context.Context, store *oncelog.Store, upsert func(context.Context, []*oncelog.Record) error) error {
	var rows []*oncelog.Record // With several workers, keep one slice per worker. Record r belongs to worker r.Index % o.Workers.
	o := oncelog.PipelineOptions{Group: "export", Topic: "orders", MoreTopics: []string{"bills"}, StopAtEnd: true}
	o.Flush = func(ctx context.Context, worker int, out *oncelog.Output) error {
		if len(rows) == 0 {
			return nil
		}
		collected := rows
		rows = nil
		return upsert(ctx, collected)
	}
	return store.RunPipeline(ctx, o, func(ctx context.Context, r *oncelog.Record, out *oncelog.Output) error {
		rows = append(rows, r)
		return nil
	})
}

// Clients repeat requests whose answer they have missed. This stage passes each request id on once, also after a restart,
// and sends bad requests to a dead-letter topic.
func ExampleStore_RunPipeline_deduplicate() {
	ctx := context.Background()
	store := must(oncelog.Open("data", oncelog.Options{FS: oncelog.NewMemFS()}))
	defer store.Close(ctx)
	check(store.CreateTopic(ctx, "requests", oncelog.TopicConfig{}))
	check(store.CreateTopic(ctx, "accepted", oncelog.TopicConfig{}))
	check(store.CreateTopic(ctx, "dead", oncelog.TopicConfig{}))
	sendPairs(ctx, store, "requests", "r1=10", "r2=ten", "r1=10")
	check(deduplicate(ctx, store))
	sendPairs(ctx, store, "requests", "r1=10", "r3=4")
	check(deduplicate(ctx, store))

	for _, topic := range []string{"accepted", "dead"} {
		check(store.ReadTopic(ctx, topic, func(r *oncelog.Record) error {
			fmt.Printf("%s: %s=%s\n", topic, r.Key, r.Value)
			return nil
		}))
	}
	// Output:
	// accepted: r1=10
	// accepted: r3=4
	// dead: r2=ten
}

// deduplicate finds a repeated id in any partition. The retention of its table decides how long an id is remembered.
func deduplicate(ctx context.Context, store *oncelog.Store) error {
	if err := store.EnsureTopic(ctx, "seen", forADay); err != nil {
		return err
	}
	o := oncelog.PipelineOptions{Group: "deduplicate", Topic: "requests", Tables: []string{"seen"}, StopAtEnd: true}
	return store.RunPipeline(ctx, o, func(ctx context.Context, request *oncelog.Record, out *oncelog.Output) error {
		if _, err := amountOf(request); err != nil { // Returning it would stop the pipeline here for good.
			return out.Send("dead", deadLetter(request, err))
		}
		if seen, err := out.Get("seen", request.Key); err != nil || seen != nil {
			return err
		}
		return errors.Join(out.Put("seen", request.Key, []byte{}), out.Send("accepted", oncelog.Message{Key: request.Key, Value: request.Value}))
	})
}

// Two orders are deleted while the pipeline is stopped. It goes on only after the program has accepted that loss.
func ExampleStore_RunPipeline_overtaken() {
	ctx := context.Background()
	store := shop(ctx)
	defer store.Close(ctx)
	run := func() error {
		o := oncelog.PipelineOptions{Group: "billing", Topic: "orders", StopAtEnd: true}
		return store.RunPipeline(ctx, o, func(_ context.Context, order *oncelog.Record, _ *oncelog.Output) error {
			fmt.Printf("%s\n", order.Value)
			return nil
		})
	}
	check(run())
	sendPairs(ctx, store, "orders", "=figs", "=limes", "=dates")
	must(must(store.Find(oncelog.TopicPartition{Topic: "orders"})).DeleteRecords(ctx, 5))

	fmt.Println("overtaken:", errors.Is(run(), oncelog.ErrOffsetOutOfRange))
	check(skipDeleted(ctx, store, "billing"))
	check(run())
	// Output:
	// apples
	// pears
	// plums
	// overtaken: true
	// dates
}

// skipDeleted moves the offsets of a group past the records that were deleted before it read them.
func skipDeleted(ctx context.Context, store *oncelog.Store, group string) error {
	committed, err := store.Groups().FetchAll(ctx, nil, group, false)
	if err != nil {
		return err
	}
	for _, c := range committed {
		p, err := store.Find(c.Partition)
		if err != nil {
			return err
		}
		at, err := p.Offsets()
		if err == nil && c.Offset < at.LogStart {
			next := oncelog.OffsetCommit{Partition: c.Partition, Offset: at.LogStart, LeaderEpoch: -1, Metadata: c.Metadata}
			err = store.Groups().Commit(ctx, group, []oncelog.OffsetCommit{next}, oncelog.CommitOptions{})
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// A manual poll-and-commit loop bills the orders. A pipeline of the same group then finds nothing left to do.
func ExampleTxn_SendOffsets_loop() {
	ctx := context.Background()
	store := shop(ctx)
	defer store.Close(ctx)
	producer := must(store.NewProducer(ctx, oncelog.ProducerOptions{}))
	defer producer.Close(ctx)

	running, stop := context.WithCancel(ctx)
	var loop sync.WaitGroup
	loop.Go(func() {
		if err := billManually(running, store); running.Err() == nil {
			panic(err)
		}
	})
	last := must(producer.Send(ctx, "orders", oncelog.Message{Value: []byte("figs")}))
	check(last.WaitHandled(ctx, "billing"))
	stop()
	loop.Wait()

	o := oncelog.PipelineOptions{Group: "billing", Topic: "orders", StopAtEnd: true}
	check(store.RunPipeline(ctx, o, func(context.Context, *oncelog.Record, *oncelog.Output) error {
		return errors.New("the loop has left an order")
	}))
	fmt.Println("bills:", countRecords(ctx, store, "bills"))
	// Output: bills: 4
}

// billManually writes one bill for each order, and commits after each poll.
func billManually(ctx context.Context, store *oncelog.Store) error {
	producer, err := store.NewProducer(ctx, oncelog.ProducerOptions{TransactionalID: "billing"})
	if err != nil {
		return err
	}
	defer producer.Close(context.WithoutCancel(ctx))
	orders, err := store.NewReader(oncelog.ReaderOptions{
		Topic: "orders", Group: "billing",
		ReuseRecords: true, // Records are valid until the next Poll, and Send copies them.
	})
	if err != nil {
		return err
	}
	defer orders.Close()

	for {
		records, err := orders.Poll(ctx, 500)
		if err != nil {
			return err
		}
		err = producer.Transact(ctx, func(ctx context.Context, tx *oncelog.Txn) error {
			for _, order := range records {
				bill := oncelog.Message{Value: fmt.Appendf(nil, "bill for %.100s", order.Value)}
				if _, err := tx.Send(ctx, "bills", bill); err != nil {
					return err
				}
			}
			return tx.SendOffsets(ctx, "billing", orders.Offsets()...)
		})
		if err != nil {
			return err
		}
	}
}

// sendPairs stores records that are given as "key=value".
func sendPairs(ctx context.Context, store *oncelog.Store, topic string, pairs ...string) {
	producer := must(store.NewProducer(ctx, oncelog.ProducerOptions{}))
	for _, pair := range pairs {
		key, value, _ := strings.Cut(pair, "=")
		must(producer.Send(ctx, topic, oncelog.Message{Key: []byte(key), Value: []byte(value)}))
	}
	check(producer.Close(ctx))
}
