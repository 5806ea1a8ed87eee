package oncelog_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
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

// Four workers add up the payments of each customer. The totals survive a power loss, and the input gets more partitions.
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
	check(restarted.AddPartitions(ctx, "payments", 7))
	sendPairs(ctx, restarted, "payments", "alice=3", "bob=2")
	check(addUp(ctx, restarted))

	// A customer's total is the sum over the partitions that have had that customer's payments.
	customers := map[string]int64{}
	for key, total := range must(readTotals(ctx, restarted)) {
		_, customer, _ := strings.Cut(key, "/")
		customers[customer] += total
	}
	for _, customer := range slices.Sorted(maps.Keys(customers)) {
		fmt.Println(customer, customers[customer])
	}
	// Output:
	// alice 20
	// bob 8
}

// addUp keeps a total for each partition and customer, so that only one worker ever changes it.
func addUp(ctx context.Context, store *oncelog.Store) error {
	// Load reads the totals and the changes of the last hour.
	state := oncelog.TopicConfig{Cleanup: oncelog.CleanupCompact, CompactionLagMax: time.Hour}
	if err := errors.Join(store.EnsureTopic(ctx, "totals", state), store.EnsureTopic(ctx, "dead", oncelog.TopicConfig{})); err != nil {
		return err
	}
	var mu sync.Mutex // The workers share the map, but none of its entries.
	var totals map[string]int64
	o := oncelog.PipelineOptions{Group: "totals", Topic: "payments", Workers: 4, StopAtEnd: true}
	o.Load = func(ctx context.Context) (err error) {
		totals, err = readTotals(ctx, store)
		return err
	}
	return store.RunPipeline(ctx, o, func(ctx context.Context, payment *oncelog.Record, out *oncelog.Output) error {
		amount, err := amountOf(payment)
		if err != nil {
			return out.Send("dead", deadLetter(payment, err))
		}
		key := fmt.Sprintf("%d/%s", payment.Index, payment.Key)
		mu.Lock()
		totals[key] += amount
		total := totals[key]
		mu.Unlock()
		return out.Send("totals", oncelog.Message{Key: []byte(key), Value: fmt.Append(nil, total)})
	})
}

// readTotals returns the last committed value of each key.
func readTotals(ctx context.Context, store *oncelog.Store) (map[string]int64, error) {
	totals := map[string]int64{}
	err := store.ReadTopic(ctx, "totals", func(r *oncelog.Record) (err error) {
		if r.Value == nil { // a tombstone
			delete(totals, string(r.Key))
			return nil
		}
		totals[string(r.Key)], err = strconv.ParseInt(string(r.Value), 10, 64) // The conversion copies the key.
		return err
	})
	return totals, err
}

// amountOf checks a record from any sender, and returns its amount.
func amountOf(r *oncelog.Record) (int64, error) {
	if len(r.Key) == 0 || len(r.Key) > 256 || len(r.Value) > 20 {
		return 0, errors.New("the key is missing, or the key or the value is too long")
	}
	return strconv.ParseInt(string(r.Value), 10, 32)
}

// deadLetter returns a message about a bad record. A copy of the whole record could be too large for any topic, so the
// message has the beginnings of its key and value, and says where the rest is.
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

// export calls upsert with many records at once. After a crash or a stop, upsert gets some of them again.
func export(ctx context.Context, store *oncelog.Store, upsert func(context.Context, []*oncelog.Record) error) error {
	var rows []*oncelog.Record // With several workers, keep a slice for each, and fill that of r.Index % o.Workers.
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
		rows = append(rows, r.Clone())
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
	check(store.CreateTopic(ctx, "accepted", oncelog.TopicConfig{Cleanup: oncelog.CleanupDelete, RetentionAge: 24 * time.Hour, SegmentAge: time.Hour}))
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

// deduplicate has one worker, so it finds a repeated id in any partition. Its own output is its state, and the retention
// of that topic limits how many ids a new call loads. A call without StopAtEnd would also have to forget old ids, in Tick.
func deduplicate(ctx context.Context, store *oncelog.Store) error {
	seen := map[string]bool{}
	o := oncelog.PipelineOptions{Group: "deduplicate", Topic: "requests", StopAtEnd: true}
	o.Load = func(ctx context.Context) error {
		return store.ReadTopic(ctx, "accepted", func(r *oncelog.Record) error {
			seen[string(r.Key)] = true
			return nil
		})
	}
	return store.RunPipeline(ctx, o, func(ctx context.Context, request *oncelog.Record, out *oncelog.Output) error {
		if _, err := amountOf(request); err != nil { // Returning it would stop the pipeline here for good.
			return out.Send("dead", deadLetter(request, err))
		}
		if seen[string(request.Key)] {
			return nil
		}
		seen[string(request.Key)] = true
		return out.Send("accepted", oncelog.Message{Key: request.Key, Value: request.Value})
	})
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
