package main

import (
	"context"
	"fmt"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	partitions  = 6 // order N and its bill are in the partition N modulo this
	transaction = 50
)

// pipeline consumes orders and produces bills, with its offsets in the same transactions.
type pipeline struct {
	options []kgo.Opt
	client  *kgo.Client
	orders  int
	billed  atomic.Int64
	pause   atomic.Int64 // the longest time between two commits
	ended   chan error
}

// feed makes the topics and the orders.
func feed(ctx context.Context, servers []string, orders int) (p *pipeline, err error) {
	p = &pipeline{orders: orders, ended: make(chan error, 1), options: []kgo.Opt{kgo.SeedBrokers(servers...), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.MetadataMinAge(50 * time.Millisecond), kgo.RetryBackoffFn(func(int) time.Duration { return 50 * time.Millisecond })}}
	if p.client, err = kgo.NewClient(p.options...); err != nil {
		return nil, err
	}
	made, err := kadm.NewClient(p.client).CreateTopics(ctx, partitions, nodes, nil, "orders", "bills")
	if err == nil {
		err = made.Error()
	}
	if err == nil {
		records := make([]*kgo.Record, orders)
		for i := range records {
			records[i] = &kgo.Record{Topic: "orders", Partition: int32(i % partitions), Value: []byte(strconv.Itoa(i))}
		}
		err = p.client.ProduceSync(ctx, records...).FirstErr()
	}
	if err != nil {
		p.client.Close()
		return nil, fmt.Errorf("produce the orders: %w", err)
	}
	return p, nil
}

func (p *pipeline) start(ctx context.Context) error {
	session, err := kgo.NewGroupTransactSession(append(p.options, kgo.TransactionalID("billing"), kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("orders"))...)
	if err != nil {
		return err
	}
	go func() { // ends with the last order, or with ctx
		err := p.work(ctx, session)
		session.Close()
		p.ended <- err
	}()
	return nil
}

func (p *pipeline) work(ctx context.Context, session *kgo.GroupTransactSession) error {
	for last := (time.Time{}); p.billed.Load() < int64(p.orders); {
		fetches := session.PollRecords(ctx, transaction)
		if err := fetches.Err(); err != nil {
			return fmt.Errorf("consume: %w", err)
		}
		if err := session.Begin(); err != nil {
			return fmt.Errorf("begin: %w", err)
		}
		var bills []*kgo.Record
		for _, order := range fetches.Records() {
			bills = append(bills, &kgo.Record{Topic: "bills", Partition: order.Partition, Value: order.Value})
		}
		if err := session.ProduceSync(ctx, bills...).FirstErr(); err != nil {
			return fmt.Errorf("produce: %w", err)
		}
		committed, err := session.End(ctx, kgo.TryCommit)
		if err != nil {
			return fmt.Errorf("commit: %w", err)
		}
		if committed {
			if p.billed.Add(int64(len(bills))); !last.IsZero() {
				p.pause.Store(max(p.pause.Load(), int64(time.Since(last))))
			}
			last = time.Now()
		}
	}
	return nil
}

// await returns when so many bills are committed.
func (p *pipeline) await(bills int) error {
	for p.billed.Load() < int64(bills) {
		select {
		case err := <-p.ended:
			return err
		case <-time.After(time.Millisecond):
		}
	}
	return nil
}

// check reads the committed bills, up to a last record that it adds to each partition.
func (p *pipeline) check(ctx context.Context) error {
	const last = "last"
	var next [partitions]int
	for i := range next {
		next[i] = i
		if err := p.client.ProduceSync(ctx, &kgo.Record{Topic: "bills", Partition: int32(i), Value: []byte(last)}).FirstErr(); err != nil {
			return err
		}
	}
	reader, err := kgo.NewClient(append(p.options, kgo.ConsumeTopics("bills"))...)
	if err != nil {
		return err
	}
	defer reader.Close()
	for complete := 0; complete < partitions; {
		fetches := reader.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return fmt.Errorf("read the bills: %w", err)
		}
		for _, bill := range fetches.Records() {
			want := strconv.Itoa(next[bill.Partition])
			if next[bill.Partition] >= p.orders {
				want = last
				complete++
			}
			if string(bill.Value) != want {
				return fmt.Errorf("bills-%d has %q at offset %d, want %q", bill.Partition, bill.Value, bill.Offset, want)
			}
			next[bill.Partition] += partitions
		}
	}
	return nil
}
