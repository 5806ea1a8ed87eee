package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/bench"
	"github.com/oncelog/oncelog/internal/measure/loadgen"
)

// quotaWorks run only if -only names them, because kfake and earlier releases enforce no quotas.
var quotaWorks = []work{
	{"quota-rate", true, (*measurement).quotaRate},
	{"quota-latency", true, (*measurement).quotaLatency},
}

const (
	quotaBytes  = 5e6 // a second, for producing and for fetching
	quotaRounds = 15  // is how many times longer than a round a throttled client is measured

	metricRatio bench.Metric = "ratio"
)

// quotaRate measures how much of its quotas a greedy client gets, while it produces and fetches.
func (m *measurement) quotaRate(ctx context.Context) error {
	target, err := m.prepareFlood(ctx)
	if err != nil {
		return err
	}
	defer target.admin.Close()
	if err := target.setQuotas(ctx, true); err != nil {
		return err
	}
	length := quotaRounds * m.length
	var wait sync.WaitGroup
	var errs [2]error
	var first, throttled [2]float64
	for i, start := range []func(context.Context) *flood{target.produce, target.fetch} {
		wait.Go(func() {
			f := start(ctx)
			first[i], throttled[i], errs[i] = f.rates(length)
			errs[i] = errors.Join(errs[i], f.stop())
		})
	}
	wait.Wait()
	for i, client := range []string{"producer", "consumer"} {
		m.add(fmt.Sprintf("throttled %s, %% of its quota", client), 100*throttled[i]/quotaBytes, metricPercent)
		m.add(client+" with its first burst, % of its quota", 100*first[i]/quotaBytes, metricPercent)
	}
	return errors.Join(errs[0], errs[1], target.setQuotas(ctx, false))
}

// quotaLatency measures the latency of a modest client, in alternating rounds alone and during a
// flood under a quota. A last round shows what the flood does without the quota.
func (m *measurement) quotaLatency(ctx context.Context) error {
	target, err := m.prepareFlood(ctx)
	if err != nil {
		return err
	}
	defer target.admin.Close()
	if err := target.setQuotas(ctx, true); err != nil {
		return err
	}
	if _, err := m.produceLatency(ctx, target.admin); err != nil { // a warm-up
		return err
	}
	for round := range m.rounds {
		m.progress(fmt.Sprintf("quota-latency, round %d of %d: %s", round+1, m.rounds, m.broker.title))
		var alone, flooded, rate float64
		turns := []func() error{
			func() (err error) { alone, err = m.produceLatency(ctx, target.admin); return err },
			func() (err error) { flooded, rate, err = m.floodedLatency(ctx, target, true); return err },
		}
		if err := errors.Join(turns[round%2](), turns[1-round%2]()); err != nil {
			return err
		}
		m.add("p99 alone", alone, bench.MetricSeconds)
		m.add("p99 during a flood under a quota", flooded, bench.MetricSeconds)
		m.add("p99 under a quota / p99 alone", flooded/alone, metricRatio)
		m.add("flood under a quota, MB/s", rate/1e6, bench.MetricMBps)
	}
	if err := target.setQuotas(ctx, false); err != nil {
		return err
	}
	flooded, rate, err := m.floodedLatency(ctx, target, false)
	m.add("p99 during a flood without a quota", flooded, bench.MetricSeconds)
	m.add("flood without a quota, MB/s", rate/1e6, bench.MetricMBps)
	return err
}

// floodedLatency returns produceLatency during a flood, and the bytes per second of that flood. Under
// a quota, the round begins when the flood has used up its burst.
func (m *measurement) floodedLatency(ctx context.Context, target *floodTarget, hasQuota bool) (p99, rate float64, err error) {
	f := target.produce(ctx)
	defer func() { err = errors.Join(err, f.stop()) }()
	if hasQuota {
		if err := f.awaitThrottle(); err != nil {
			return 0, 0, err
		}
	}
	began := f.read()
	p99, err = m.produceLatency(ctx, target.admin)
	return p99, f.read().rateSince(began), err
}

// produceLatency sends records at a fixed rate for a round. It returns the 99th percentile of the
// seconds from when a record is due until it is acknowledged.
func (m *measurement) produceLatency(ctx context.Context, c *kgo.Client) (float64, error) {
	ctx, cancel := context.WithTimeout(ctx, m.length+startMax)
	defer cancel()
	latencies := make([]time.Duration, max(1, int(m.length.Seconds()*float64(m.rate))))
	errs, value, began := make([]error, len(latencies)), make([]byte, recordBytes), time.Now()
	var wait sync.WaitGroup
	for i := range latencies {
		due := began.Add(time.Duration(i) * time.Second / time.Duration(m.rate))
		runtime.Gosched() // The goroutines that send the last record must not wait for this processor.
		sleepUntil(due)
		wait.Add(1)
		c.Produce(ctx, &kgo.Record{Value: value, Partition: partitions - 1}, func(_ *kgo.Record, err error) {
			latencies[i], errs[i] = time.Since(due), err
			wait.Done()
		})
	}
	wait.Wait()
	slices.Sort(latencies)
	return latencies[len(latencies)*99/100].Seconds(), cmp.Or(errs...)
}

// floodTarget is a topic that lean clients flood. They share one client id, and so their quotas.
type floodTarget struct {
	admin   *kgo.Client // has no quota
	topic   string
	leaders []string // of the partitions
	records batch.Batch
}

// prepareFlood creates the topic, with enough records in partition 0 for a full Fetch response.
func (m *measurement) prepareFlood(ctx context.Context) (t *floodTarget, err error) {
	all, err := m.prepare(ctx, 1, func(int) []kgo.Opt {
		return []kgo.Opt{kgo.ProducerLinger(0), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchMaxBytes(largeRecords * recordBytes)}
	})
	defer func() {
		if err != nil {
			closeAll(all)
		}
	}()
	if err != nil {
		return nil, err
	}
	t = &floodTarget{admin: all[0], topic: m.topic}
	if t.records, err = loadgen.EventBatch(batch.CodecNone, largeRecords, recordBytes); err != nil {
		return nil, err
	}
	records := make([]*kgo.Record, 2*floodFetchBytes/recordBytes)
	for i := range records {
		records[i] = &kgo.Record{Value: make([]byte, recordBytes)}
	}
	if err := t.admin.ProduceSync(ctx, records...).FirstErr(); err != nil {
		return nil, err
	}
	t.leaders, err = m.leaders(ctx, t.admin)
	return t, err
}

// setQuotas sets or removes the quotas of the lean clients.
func (t *floodTarget) setQuotas(ctx context.Context, set bool) error {
	request := kmsg.NewPtrAlterClientQuotasRequest()
	request.Entries = []kmsg.AlterClientQuotasRequestEntry{{
		Entity: []kmsg.AlterClientQuotasRequestEntryEntity{{Type: "client-id", Name: new(loadgen.ClientID)}},
		Ops: []kmsg.AlterClientQuotasRequestEntryOp{
			{Key: "producer_byte_rate", Value: quotaBytes, Remove: !set},
			{Key: "consumer_byte_rate", Value: quotaBytes, Remove: !set},
		},
	}}
	response, err := request.RequestWith(ctx, t.admin)
	if err == nil {
		err = kerr.ErrorForCode(response.Entries[0].ErrorCode)
	}
	if err != nil {
		return fmt.Errorf("alter quotas: %w", err)
	}
	return nil
}
