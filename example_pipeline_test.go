package oncelog_test

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"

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
			return out.Send("bills", oncelog.Message{Key: order.Key, Value: fmt.Appendf(nil, "bill for %s", order.Value)})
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
	check(store.CreateTopic(ctx, "totals", oncelog.TopicConfig{Cleanup: oncelog.CleanupCompact}))
	sendPairs(ctx, store, "payments", "alice=10", "bob=5", "alice=7")
	check(addUp(ctx, store))
	sendPairs(ctx, store, "payments", "bob=1")

	restarted := must(oncelog.Open("data", oncelog.Options{FS: disk.CrashClone(oncelog.CrashOptions{})}))
	defer restarted.Close(ctx)
	check(restarted.AddPartitions(ctx, "payments", 7))
	sendPairs(ctx, restarted, "payments", "alice=3", "bob=2")
	check(addUp(ctx, restarted))

	// A customer's total is the sum over the partitions that have had that customer's payments.
	customers := map[string]int{}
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
	var mu sync.Mutex // The workers share the map, but none of its entries.
	var totals map[string]int
	o := oncelog.PipelineOptions{Group: "totals", Topic: "payments", Workers: 4, StopAtEnd: true}
	o.Load = func(ctx context.Context) (err error) {
		totals, err = readTotals(ctx, store)
		return err
	}
	return store.RunPipeline(ctx, o, func(ctx context.Context, payment *oncelog.Record, out *oncelog.Output) error {
		amount, err := strconv.Atoi(string(payment.Value))
		if err != nil {
			return err
		}
		key := fmt.Sprintf("%d/%s", payment.Index, payment.Key)
		mu.Lock()
		totals[key] += amount
		total := totals[key]
		mu.Unlock()
		return out.Send("totals", oncelog.Message{Key: []byte(key), Value: []byte(strconv.Itoa(total))})
	})
}

// readTotals returns the last committed value of each key.
func readTotals(ctx context.Context, store *oncelog.Store) (map[string]int, error) {
	totals := map[string]int{}
	err := store.ReadTopic(ctx, "totals", func(r *oncelog.Record) (err error) {
		totals[string(r.Key)], err = strconv.Atoi(string(r.Value))
		return err
	})
	return totals, err
}

// Clients repeat requests whose answer they have missed. This stage passes each request id on once, also after a restart,
// and sends bad requests to a dead-letter topic.
func ExampleStore_RunPipeline_deduplicate() {
	ctx := context.Background()
	store := must(oncelog.Open("data", oncelog.Options{FS: oncelog.NewMemFS()}))
	defer store.Close(ctx)
	for _, topic := range []string{"requests", "accepted", "dead"} {
		check(store.CreateTopic(ctx, topic, oncelog.TopicConfig{}))
	}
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
// of that topic limits how many ids a new call loads.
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
		m := oncelog.Message{Key: request.Key, Value: request.Value}
		if _, err := strconv.Atoi(string(request.Value)); err != nil { // Returning it would stop the pipeline here for good.
			m.Headers = []batch.RecordHeader{{Key: "error", Value: []byte(err.Error())}}
			return out.Send("dead", m)
		}
		if seen[string(request.Key)] {
			return nil
		}
		seen[string(request.Key)] = true
		return out.Send("accepted", m)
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
