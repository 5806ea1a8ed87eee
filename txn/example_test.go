package txn_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/log"
	"github.com/oncelog/oncelog/txn"
)

var (
	orders   = log.TopicPartition{Topic: "orders"}
	invoices = log.TopicPartition{Topic: "invoices"}
	state    = log.TopicPartition{Topic: "__transaction_state"}
)

// This example runs transactions over two logs without a store, and loses power during one of them.
func ExampleOpen() {
	ctx := context.Background()
	disk := oncelog.NewMemFS()
	b := openBroker(ctx, disk)

	// With TV2, each transaction has a new epoch, so the producer continues with the result of End.
	producer := must(b.coordinator.InitProducerID(ctx, "shop", txn.InitOptions{}))
	sell(ctx, b, producer, "apples")
	producer = must(b.coordinator.End(ctx, "shop", producer, txn.EndOptions{Commit: true, TV2: true}))
	sell(ctx, b, producer, "pears")
	producer = must(b.coordinator.End(ctx, "shop", producer, txn.EndOptions{Commit: false, TV2: true}))
	sell(ctx, b, producer, "plums")

	// The power fails. The copy of the disk has only what was synced.
	afterCrash := disk.CrashClone(oncelog.CrashOptions{})
	b.close(ctx)
	b = openBroker(ctx, afterCrash)
	defer b.close(ctx)
	fmt.Println("ongoing after the crash:", b.coordinator.Metrics().Ongoing)

	// The ongoing transaction holds readers back until it times out, or until a new producer aborts it.
	producer = must(b.coordinator.InitProducerID(ctx, "shop", txn.InitOptions{Wait: true}))
	sell(ctx, b, producer, "figs")
	must(b.coordinator.End(ctx, "shop", producer, txn.EndOptions{Commit: true, TV2: true}))

	printCommitted(ctx, b.logs[orders])
	printCommitted(ctx, b.logs[invoices])
	// Output:
	// ongoing after the crash: 1
	// orders-0 0 apples
	// orders-0 6 figs
	// invoices-0 0 apples
	// invoices-0 6 figs
}

// sell sends one batch to each partition, as a client would. A batch's sequence is the number of records that the
// producer has sent to the partition in this epoch. A log takes a batch with an earlier sequence for a retry.
func sell(ctx context.Context, b *broker, producer batch.Producer, fruit string) {
	var builder batch.Builder
	builder.Reset(nil, batch.BuilderOptions{Producer: producer, BaseSequence: b.sold[producer], Transactional: true})
	builder.Add(time.Now().UnixMilli(), nil, []byte(fruit))
	records := must(builder.Finish())
	batches := map[log.TopicPartition]batch.Batch{}
	for _, tp := range b.partitions {
		batches[tp] = records
	}
	if err := b.produce(ctx, "shop", producer, batches); err != nil {
		panic(err)
	}
	b.sold[producer]++
}

// printCommitted prints the records of a log, without markers and without ongoing or aborted transactions.
func printCommitted(ctx context.Context, l *log.Log) {
	must(l.Scan(ctx, l.Frontiers().LogStart, func(r *batch.Record) error {
		fmt.Println(l.Partition(), r.Offset, string(r.Value))
		return nil
	}))
}

// broker implements txn.Participants. Its partitions never change, so it needs no lock.
type broker struct {
	partitions  []log.TopicPartition // those to which clients may write
	logs        map[log.TopicPartition]*log.Log
	ids         *log.Log // Each offset of this log is a reserved producer id.
	coordinator *txn.Coordinator
	sold        map[batch.Producer]int32 // Only sell uses this count, which a real client keeps itself.
}

// openBroker opens the shop's broker, which has the orders and the invoices.
func openBroker(ctx context.Context, disk oncelog.FS) *broker {
	return openBrokerWith(ctx, disk, []log.TopicPartition{orders, invoices})
}

// openBrokerWith opens all logs first, because the coordinator recovers their transactions.
func openBrokerWith(ctx context.Context, disk oncelog.FS, partitions []log.TopicPartition) *broker {
	b := &broker{partitions: partitions, logs: map[log.TopicPartition]*log.Log{}, sold: map[batch.Producer]int32{}}
	for _, tp := range append(partitions, state) {
		b.logs[tp] = must(log.Open(tp.String(), log.Options{FS: disk}))
	}
	b.ids = must(log.Open("ids", log.Options{FS: disk}))
	b.coordinator = must(txn.Open(ctx, txn.Options{}, b))
	return b
}

// close closes the coordinator first, because it writes to the logs.
func (b *broker) close(ctx context.Context) {
	b.coordinator.Close()
	for _, l := range b.logs {
		must(l.Close(ctx))
	}
	must(b.ids.Close(ctx))
}

// produce appends the batches of one request to a transaction, and waits for two flushes however many they are. It gets
// the guards before it calls the coordinator, so that the logs refuse the batches if the transaction ends in between.
func (b *broker) produce(ctx context.Context, id string, producer batch.Producer, batches map[log.TopicPartition]batch.Batch) error {
	partitions := slices.Collect(maps.Keys(batches))
	guards := map[log.TopicPartition]log.Guard{}
	for tp, records := range batches {
		if !slices.Contains(b.partitions, tp) || records.Producer() != producer {
			return fmt.Errorf("%w: the batch for %s", txn.ErrInvalidRequest, tp)
		}
		guard, _, err := b.logs[tp].Guard(producer, records.BaseSequence(), true)
		if err != nil {
			return err
		}
		guards[tp] = guard
	}
	if err := b.coordinator.Enlist(ctx, id, producer, partitions); err != nil {
		return err
	}
	for tp, records := range batches {
		if _, err := b.logs[tp].Append(ctx, records, log.AppendOptions{Guard: guards[tp], NoWait: true}); err != nil {
			return err
		}
	}
	return b.sync(ctx, partitions)
}

// sync syncs logs side by side, so that the caller waits only as long as for the slowest.
func (b *broker) sync(ctx context.Context, partitions []log.TopicPartition) error {
	errs := make([]error, len(partitions))
	var syncing sync.WaitGroup
	for i, tp := range partitions {
		if l, ok := b.logs[tp]; ok {
			syncing.Go(func() { errs[i] = l.Sync(ctx) })
		}
	}
	syncing.Wait()
	return errors.Join(errs...)
}

func (b *broker) Partition(tp log.TopicPartition) (*log.Log, error) {
	if l, ok := b.logs[tp]; ok {
		return l, nil
	}
	return nil, txn.ErrPartitionGone
}

// Create is called only for a missing internal topic. Here that is __consumer_offsets, which only groups need.
func (b *broker) Create(_ context.Context, name string) error {
	return fmt.Errorf("this broker has no topic %s", name)
}

func (b *broker) All() iter.Seq[log.TopicPartition] { return maps.Keys(b.logs) }
func (b *broker) StatePartitions() int              { return 1 }
func (b *broker) OffsetsPartitions() int            { return 1 }

// Barrier syncs the logs, because nothing else orders the writes to separate logs.
func (b *broker) Barrier(ctx context.Context, set, _ []log.TopicPartition) error {
	return b.sync(ctx, set)
}

func (b *broker) ReserveIDs(ctx context.Context, n int) (int64, error) {
	appended, err := b.ids.AppendRecords(ctx, make([]batch.DraftRecord, n), log.AppendOptions{})
	return appended.BaseOffset, err
}

func (b *broker) Reserved(id int64) bool { return 0 <= id && id < b.ids.Frontiers().Durable }

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}
