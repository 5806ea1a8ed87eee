package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/bench"
	"github.com/oncelog/oncelog/internal/measure/loadgen"
)

// work is something that every broker does.
type work struct {
	name string
	once bool // measured in one round, because it takes long
	run  func(m *measurement, ctx context.Context) error
}

const (
	tlsWork  = "lean-tls"
	javaWork = "java-defaults"
)

var works = []work{
	{"transactions-1", false, func(m *measurement, ctx context.Context) error { return m.transactions(ctx, 1) }},
	{"transactions-64", false, func(m *measurement, ctx context.Context) error { return m.transactions(ctx, 64) }},
	{"pipeline", false, (*measurement).pipeline},
	{"throughput", false, (*measurement).throughput},
	{"franz-defaults", false, (*measurement).franzDefaults},
	{"lean-plain", false, (*measurement).leanPlain},
	{"lean-wide", false, (*measurement).leanWide},
	{"lean-1m", false, (*measurement).leanFull},
	{"lean-16k", false, (*measurement).leanUsual},
	{"lean-lz4", false, func(m *measurement, ctx context.Context) error { return m.leanCompressed(ctx, batch.CodecLZ4) }},
	{"lean-zstd", false, func(m *measurement, ctx context.Context) error { return m.leanCompressed(ctx, batch.CodecZstd) }},
	{"lean-small", false, (*measurement).leanSmall},
	{tlsWork, false, (*measurement).leanTLS},
	{coldWork, false, (*measurement).leanCold},
	{"latency", false, (*measurement).latency},
	{"workload-steady", false, (*measurement).steady},
	{"workload-backlog", false, (*measurement).catchUp},
	{"start", true, (*measurement).starts},
	{"compaction", true, (*measurement).compaction},
}

// clusterWorks is the work of three nodes.
var clusterWorks = append(slices.DeleteFunc(slices.Clone(works), func(w work) bool {
	return !slices.Contains([]string{"transactions-1", "transactions-64", "lean-plain", "lean-wide", "lean-1m", "lean-16k", "latency"}, w.name)
}), work{"failover", true, (*measurement).failovers})

// These are the workloads for which the bare servers are a reference.
var (
	bareWorks        = []string{"lean-plain", "lean-wide", "lean-1m", "lean-16k"}
	bareCacheWorks   = append([]string{tlsWork}, bareWorks...)
	bareRingWorks    = []string{"transactions-1", "transactions-64"}
	bareClusterWorks = []string{"lean-1m"}
)

func workNames(of []work) (names []string) {
	for i := range of {
		names = append(names, of[i].name)
	}
	return names
}

// selected returns the work to measure, or what is wrong with the flags.
func (s *settings) selected() (found []work, err error) {
	if s.rounds < 1 || s.length <= 0 || s.partitions < 1 || s.rate < 1 {
		return nil, fmt.Errorf("%d rounds of %v, %d partitions, %d records a second: all must be positive", s.rounds, s.length, s.partitions, s.rate)
	}
	if err := s.checkLineup(); err != nil {
		return nil, err
	}
	all := works
	if s.cluster {
		all = clusterWorks
	}
	if len(s.only) > 0 {
		all = slices.Concat(all, quotaWorks)
	}
	if len(s.only) > 0 && !s.cluster {
		all = slices.Concat(javaWorks, all, queueWorks)
	}
	for _, w := range all {
		if len(s.only) == 0 || slices.ContainsFunc(s.only, func(name string) bool { return strings.HasPrefix(w.name, name) }) {
			found = append(found, w)
		}
	}
	if len(found) == 0 {
		return nil, fmt.Errorf("-only %s: want some of %s", strings.Join(s.only, ","), strings.Join(workNames(all), ","))
	}
	return found, nil
}

// measurement is one round of a work with one broker.
type measurement struct {
	*settings
	broker  *broker
	work    string // its name
	topic   string // of this round
	warms   bool   // its figures do not count
	created bool   // the topic
	figures []figure
}

// do does the work, and deletes its topic, so that a long run needs no more room than a round.
func (m *measurement) do(ctx context.Context, w *work) error {
	m.work = w.name
	if err := w.run(m, ctx); err != nil || !m.created {
		return err
	}
	c, err := m.broker.client()
	if err != nil {
		return err
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(ctx, startMax)
	defer cancel()
	return loadgen.DeleteTopic(ctx, c, m.topic)
}

// figure is a result.
type figure struct {
	what   string
	value  float64
	metric bench.Metric
}

func (m *measurement) add(what string, value float64, metric bench.Metric) {
	m.figures = append(m.figures, figure{what, value, metric})
}

const (
	partitions = 6         // of the topic of a round
	roundBytes = 512 << 20 // a round of producing ends after that many, if its time is not over before
)

// create creates the topic of the round.
func (m *measurement) create(ctx context.Context, c *kgo.Client, partitions int) error {
	if err := loadgen.CreateTopic(ctx, c, m.topic, partitions, len(m.broker.nodes)); err != nil {
		return err
	}
	m.created = true
	return m.awaitPartitions(ctx, c, partitions)
}

// awaitPartitions waits until all partitions of the topic answer.
func (m *measurement) awaitPartitions(ctx context.Context, c *kgo.Client, partitions int) error {
	ctx, cancel := context.WithTimeout(ctx, startMax)
	defer cancel()
	var leader kmsg.Requestor = c.SeedBrokers()[0]
	if len(m.broker.nodes) > 1 {
		leader = c // which finds that of each partition
	}
	_, err := loadgen.AwaitEnds(ctx, leader, m.topic, partitions)
	return err
}

// prepare creates the topic and clients that write to it.
func (m *measurement) prepare(ctx context.Context, clients int, options func(i int) []kgo.Opt) (all []*kgo.Client, err error) {
	for i := range clients {
		c, err := m.broker.client(append(options(i), kgo.DefaultProduceTopic(m.topic), kgo.ProducerBatchCompression(kgo.NoCompression()))...)
		if err != nil {
			return all, err
		}
		all = append(all, c)
		if i == 0 {
			if err := m.create(ctx, c, partitions); err != nil {
				return all, fmt.Errorf("create topic %s: %w", m.topic, err)
			}
		}
	}
	return all, m.prepareRound(0)
}

// prepareRound prepares the machine, unless that would only take time from a warm-up.
func (m *measurement) prepareRound(bytes int64) error {
	if m.warms {
		return nil
	}
	return bench.PrepareRound(m.dir, bytes)
}

// prepareProducing prepares the machine for a round that needs at most so many bytes of memory for each
// copy of its records. It expects a little more than the broker's best round of this work
// produced. The host of a virtual machine takes unused memory back, and its disk can stall meanwhile.
func (m *measurement) prepareProducing(most int64, copies int) error {
	if best, ok := m.broker.produced[m.work]; ok {
		most = min(most, best*5/4)
	}
	return m.prepareRound(most * int64(copies))
}

// noteProduced records the bytes of this round for prepareProducing. A warm-up round runs on a machine
// that was not prepared, so it would predict too little.
func (m *measurement) noteProduced(bytes int64) {
	if m.warms {
		return
	}
	if m.broker.produced == nil {
		m.broker.produced = map[string]int64{}
	}
	m.broker.produced[m.work] = max(m.broker.produced[m.work], bytes)
}

func noOptions(int) []kgo.Opt { return nil }

func closeAll(clients []*kgo.Client) {
	for _, c := range clients {
		c.Close()
	}
}

// transactions measures transactions of one record.
func (m *measurement) transactions(ctx context.Context, clients int) error {
	all, err := m.prepare(ctx, clients, func(i int) []kgo.Opt {
		return []kgo.Opt{kgo.TransactionalID(fmt.Sprintf("%s-%d", m.topic, i)), kgo.ProducerLinger(0)}
	})
	defer closeAll(all)
	if err != nil {
		return err
	}
	load := loadgen.Transactions{Values: [][]byte{make([]byte, 100)}, Timeout: startMax}
	if _, err := load.Run(ctx, all, 0); err != nil { // the first one gets a producer id
		return err
	}
	usedBefore, _, err := m.broker.usage()
	if err != nil {
		return err
	}
	began := time.Now()
	tally, err := load.Run(ctx, all, m.length)
	done, _, _ := tally.Totals()
	m.add(fmt.Sprintf("transactions/s, clients: %d", clients), float64(done)/time.Since(began).Seconds(), bench.MetricOps)
	if err != nil {
		return err
	}
	used, _, err := m.broker.usage()
	m.add(fmt.Sprintf("processor time for one, clients: %d", clients), (used-usedBefore).Seconds()/float64(done), bench.MetricSeconds)
	return err
}

const recordBytes = 1 << 10

// starts measures how long the broker takes until it answers, with many partitions that are idle, and then written.
func (m *measurement) starts(ctx context.Context) error {
	if m.broker.forgets {
		return nil
	}
	c, err := m.broker.client(kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.RecordDeliveryTimeout(startMax))
	if err != nil {
		return err
	}
	defer c.Close()
	if err := m.create(ctx, c, m.settings.partitions); err != nil {
		return err
	}
	writeAndKill := func() error { // The broker has just started, so no checkpoint is due between the two.
		_, memory, err := m.broker.usage()
		m.add("memory then", float64(memory)/(1<<20), metricMiB)
		records := make([]*kgo.Record, m.settings.partitions*largeRecords)
		for i := range records {
			records[i] = &kgo.Record{Topic: m.topic, Partition: int32(i / largeRecords), Value: make([]byte, recordBytes)}
		}
		return errors.Join(err, c.ProduceSync(ctx, records...).FirstErr(), m.broker.kill())
	}
	m.broker.certificate = nil // No later workload needs TLS, and setting it up would count as part of a start.
	for _, way := range []struct {
		what string
		end  func() error
	}{{"a clean stop", m.broker.stop}, {"kill -9", m.broker.kill}, {"writes and kill -9", writeAndKill}} {
		if err := way.end(); err != nil {
			return err
		}
		began := time.Now()
		if err := m.broker.start(ctx); err != nil {
			return err
		}
		m.add(fmt.Sprintf("start after %s, partitions: %d", way.what, m.settings.partitions), time.Since(began).Seconds(), bench.MetricSeconds)
	}
	return nil
}
