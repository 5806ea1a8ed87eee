package main

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/oncelog/oncelog/bench"
	"github.com/oncelog/oncelog/internal/measure/events"
)

const (
	// distinctEvents is more than a batch holds, so that compression finds no record twice.
	distinctEvents = 4096

	producedDefaults = "produced by franz-go with its defaults, MB/s"
	consumedDefaults = "consumed by franz-go with its defaults, MB/s"
)

// transfer is a load of franz-go that produces records and then reads them.
type transfer struct {
	client  func(...kgo.Opt) (*kgo.Client, error)
	options []kgo.Opt // of the producer
	values  [][]byte  // of recordBytes each, which are sent in rotation

	produced, consumed, cost string // the names of the figures
}

// throughput measures a transfer of uncompressed zeros with a large buffer, and the broker's memory after it.
func (m *measurement) throughput(ctx context.Context) error {
	err := m.transfer(ctx, transfer{
		client:   m.broker.client,
		options:  []kgo.Opt{kgo.MaxBufferedRecords(50_000), kgo.ProducerBatchCompression(kgo.NoCompression())},
		values:   [][]byte{make([]byte, recordBytes)},
		produced: "produced 1 KiB records, MB/s", consumed: "consumed, MB/s", cost: "processor time for a GiB of both",
	})
	if err != nil {
		return err
	}
	_, memory, err := m.broker.usage()
	m.add("memory after that", float64(memory)/(1<<20), metricMiB)
	return err
}

// franzDefaults measures a transfer of events by clients that are told only the address and the topic.
// It counts the bytes before compression.
func (m *measurement) franzDefaults(ctx context.Context) error {
	return m.transfer(ctx, transfer{
		client: func(o ...kgo.Opt) (*kgo.Client, error) {
			return kgo.NewClient(append(o, kgo.SeedBrokers(m.broker.nodes[0].address))...)
		},
		values:   events.Values(distinctEvents, recordBytes),
		produced: producedDefaults, consumed: consumedDefaults, cost: "  processor time for a GiB of both, with defaults",
	})
}

// transfer measures producing with acks=all, and then reading the same records.
func (m *measurement) transfer(ctx context.Context, t transfer) error {
	writer, err := t.client(append(t.options, kgo.DefaultProduceTopic(m.topic))...)
	if err != nil {
		return err
	}
	defer writer.Close()
	if err := m.create(ctx, writer, partitions); err != nil {
		return fmt.Errorf("create topic %s: %w", m.topic, err)
	}
	if err := m.prepareProducing(min(roundBytes, int64(m.length.Seconds()*roundBytes)), 2); err != nil {
		return err
	}
	usedBefore, _, err := m.broker.usage()
	if err != nil {
		return err
	}
	began, sent := time.Now(), 0
	var failed atomic.Pointer[error]
	produced := func(_ *kgo.Record, err error) {
		if err != nil {
			failed.CompareAndSwap(nil, new(err))
		}
	}
	for ; sent < roundBytes/recordBytes && (sent%64 != 0 || time.Since(began) < m.length); sent++ {
		writer.Produce(ctx, &kgo.Record{Value: t.values[sent%len(t.values)]}, produced)
	}
	if err := writer.Flush(ctx); err != nil {
		return err
	}
	if err := failed.Load(); err != nil {
		return *err
	}
	m.noteProduced(int64(sent) * recordBytes)
	m.add(t.produced, float64(sent)*recordBytes/1e6/time.Since(began).Seconds(), bench.MetricMBps)

	reader, err := t.client(kgo.ConsumeTopics(m.topic))
	if err != nil {
		return err
	}
	defer reader.Close()
	began = time.Now()
	for read := 0; read < sent; {
		fetched := reader.PollFetches(ctx)
		if err := fetched.Err(); err != nil {
			return err
		}
		read += fetched.NumRecords()
	}
	m.add(t.consumed, float64(sent)*recordBytes/1e6/time.Since(began).Seconds(), bench.MetricMBps)
	used, _, err := m.broker.usage()
	if err != nil {
		return err
	}
	m.add(t.cost, (used-usedBefore).Seconds()*float64(1<<30)/(float64(sent)*recordBytes), bench.MetricSeconds)
	return nil
}
