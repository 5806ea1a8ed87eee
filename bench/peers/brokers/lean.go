package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/bench"
	"github.com/oncelog/oncelog/internal/measure/loadgen"
	"github.com/oncelog/oncelog/internal/partition/checkpoint"
)

const (
	largeRecords = 64  // of recordBytes, in a large batch
	usualRecords = 16  // in a batch of about the default batch.size of Kafka's Java producer
	fullRecords  = 960 // in a batch of almost 1 MB, the default limit of franz-go and librdkafka
	smallBytes   = 100

	wideConnections = 4 * partitions

	producedPlain = "produced in batches of 64 KiB, MB/s"
	producedWide  = "the same over 24 connections, MB/s"
	writtenWide   = "  bytes written to disk for each byte"
	lateWide      = "  a late consumer of batches of 64 KiB, MB/s"
	producedFull  = "produced by one client in batches of 1 MB, MB/s"
	lateFull      = "  a late consumer of batches of 1 MB, MB/s"
	producedUsual = "produced in batches of 16 KiB, MB/s"
	producedSmall = "requests of one record of 100 B, a second"
)

// leanPlain measures producing large batches, and fetching them with one and with four consumers.
func (m *measurement) leanPlain(ctx context.Context) error {
	ends, err := m.leanBatches(ctx, batch.CodecNone, largeRecords, producedPlain, "  processor time for a GiB produced")
	if err != nil {
		return err
	}
	if len(m.broker.nodes) > 1 { // a lean consumer knows one node only
		_, memory, err := m.broker.usage()
		m.add("memory of the largest node", float64(memory)/(1<<20), metricMiB)
		return err
	}
	if m.broker.writeOnly {
		return nil
	}
	if m.checkpointed > 0 && !m.warms && m.broker.role != rival {
		if err := m.awaitCheckpoint(ctx, ends); err != nil {
			return err
		}
	}
	one := []string{m.broker.nodes[0].address}
	if err := m.leanConsume(ctx, "1", one, ends); err != nil {
		return err
	}
	return m.leanConsume(ctx, "4", slices.Repeat(one, 4), ends)
}

// awaitCheckpoint waits until the recovery points of oncelog cover the topic, because it uses sendfile only below them.
func (m *measurement) awaitCheckpoint(ctx context.Context, ends []int64) error {
	for began := time.Now(); ; time.Sleep(100 * time.Millisecond) {
		text, readErr := os.ReadFile(filepath.Join(m.broker.nodes[0].dir, checkpoint.RecoveryPointFile))
		points, err := checkpoint.ReadOffsets(text)
		isShort := func(p checkpoint.OffsetEntry) bool {
			return p.Partition.Topic != m.topic || p.Offset < ends[p.Partition.Index]
		}
		if len(slices.DeleteFunc(points, isShort)) == len(ends) {
			return nil
		}
		if ctx.Err() != nil || time.Since(began) > startMax {
			return errors.Join(fmt.Errorf("no checkpoint has covered topic %s", m.topic), ctx.Err(), readErr, err)
		}
	}
}

// leanTLS measures one consumer over TLS. Its records are produced as in leanPlain, without TLS.
func (m *measurement) leanTLS(ctx context.Context) error {
	records, err := loadgen.EventBatch(batch.CodecNone, largeRecords, recordBytes)
	if err != nil {
		return err
	}
	ends, _, err := m.leanProduce(ctx, records, partitions)
	if err != nil {
		return err
	}
	return m.leanConsume(ctx, "1 over TLS", []string{m.broker.nodes[0].tlsAddress}, ends)
}

// leanWide measures producing large batches over several connections for each partition, a late
// consumer, and the bytes that reach the disk.
func (m *measurement) leanWide(ctx context.Context) error {
	records, err := loadgen.EventBatch(batch.CodecNone, largeRecords, recordBytes)
	if err != nil {
		return err
	}
	if err := m.prepareRound(0); err != nil {
		return err
	}
	before, uncounted := bytesWritten(m.dir)
	ends, took, err := m.leanProduce(ctx, records, wideConnections)
	if err != nil {
		return err
	}
	size := float64(sum(ends)) * recordBytes
	m.add(producedWide, size/1e6/took.elapsed.Seconds(), bench.MetricMBps)
	if err := m.leanLate(ctx, lateWide, ends); err != nil {
		return err
	}
	if uncounted != nil || m.broker.forgets { // The figure is not known on a file system without a disk.
		return nil
	}
	if err := m.prepareRound(0); err != nil { // It writes what the page cache still holds.
		return err
	}
	after, err := bytesWritten(m.dir)
	m.add(writtenWide, float64(after-before)/size/float64(len(m.broker.nodes)), metricBytesPerByte)
	return err
}

// leanFull measures one client that sends full batches to all partitions in each request, and a late consumer.
func (m *measurement) leanFull(ctx context.Context) error {
	records, err := loadgen.EventBatch(batch.CodecNone, fullRecords, recordBytes)
	if err != nil {
		return err
	}
	ends, took, err := m.leanProduce(ctx, records, 1)
	if err != nil {
		return err
	}
	m.add(producedFull, float64(sum(ends))*recordBytes/1e6/took.elapsed.Seconds(), bench.MetricMBps)
	return m.leanLate(ctx, lateFull, ends)
}

// leanCompressed measures producing large batches that the broker has to decompress for its checks.
func (m *measurement) leanCompressed(ctx context.Context, codec batch.Codec) error {
	_, err := m.leanBatches(ctx, codec, largeRecords, fmt.Sprintf("the same with %v, MB/s before it", codec), fmt.Sprintf("  processor time for a GiB, %v", codec))
	return err
}

// leanUsual measures producing batches of the usual size. With fewer bytes in flight, it depends more
// on the time of a commit and less on the processors.
func (m *measurement) leanUsual(ctx context.Context) error {
	_, err := m.leanBatches(ctx, batch.CodecNone, usualRecords, producedUsual, "  processor time for a GiB in such batches")
	return err
}

// leanBatches produces batches of so many records, and returns where the partitions end.
func (m *measurement) leanBatches(ctx context.Context, codec batch.Codec, count int, rate, cost string) (ends []int64, err error) {
	records, err := loadgen.EventBatch(codec, count, recordBytes)
	if err != nil {
		return nil, err
	}
	ends, took, err := m.leanProduce(ctx, records, partitions)
	if err != nil {
		return nil, err
	}
	size := float64(sum(ends)) * recordBytes
	m.add(rate, size/1e6/took.elapsed.Seconds(), bench.MetricMBps)
	m.add(cost, took.processor.Seconds()*(1<<30)/size, bench.MetricSeconds)
	return ends, nil
}

// leanSmall measures requests with one small record each.
func (m *measurement) leanSmall(ctx context.Context) error {
	records, err := loadgen.EventBatch(batch.CodecNone, 1, smallBytes)
	if err != nil {
		return err
	}
	ends, took, err := m.leanProduce(ctx, records, partitions)
	if err != nil {
		return err
	}
	m.add(producedSmall, float64(sum(ends))/took.elapsed.Seconds(), bench.MetricOps)
	m.add("  processor time for one", took.processor.Seconds()/float64(sum(ends)), bench.MetricSeconds)
	return nil
}

// leanProduce sends a batch again and again over the connections of routesTo, and returns where the
// partitions end.
func (m *measurement) leanProduce(ctx context.Context, records batch.Batch, connections int) (ends []int64, took cost, err error) {
	all, err := m.prepare(ctx, 1, noOptions)
	defer closeAll(all)
	if err != nil {
		return nil, took, err
	}
	leaders, err := m.leaders(ctx, all[0])
	if err != nil {
		return nil, took, err
	}
	room := min(roundBytes, int64(m.length.Seconds()*4*roundBytes))
	if err := m.prepareProducing(room*5/4, len(m.broker.nodes)); err != nil {
		return nil, took, err
	}
	routes := routesTo(leaders, connections)
	most := max(int(room)/max(connections, partitions)/len(records), 1)
	addresses, productions, requests := make([]string, len(routes)), make([]*loadgen.Production, len(routes)), make([]int, len(routes))
	for i, route := range routes {
		addresses[i], productions[i] = leaders[route[0]], loadgen.NewProduction(m.topic, route, records, most)
	}
	took, err = m.withLeanClients(ctx, addresses, func(i int, c *loadgen.Conn, until time.Time) (err error) {
		requests[i], err = c.Repeat(productions[i], until)
		return err
	})
	ends = make([]int64, partitions)
	for i, route := range routes {
		for _, p := range route {
			ends[p] += int64(requests[i]) * int64(records.RecordCount())
		}
	}
	m.noteProduced(sum(ends) / int64(records.RecordCount()) * int64(len(records)))
	return ends, took, err
}

// routesTo returns the partitions to which each connection writes. Several connections write to one partition each.
// A single one stands for one client, which has a connection to each leader for all of its partitions.
func routesTo(leaders []string, connections int) (routes [][]int32) {
	for i := range max(connections, partitions) {
		p := int32(i % partitions)
		shared := slices.IndexFunc(routes, func(route []int32) bool { return leaders[route[0]] == leaders[p] })
		if connections == 1 && shared >= 0 {
			routes[shared] = append(routes[shared], p)
		} else {
			routes = append(routes, []int32{p})
		}
	}
	return routes
}

// leanLate measures a consumer that arrives after the producers, and reads their records once.
func (m *measurement) leanLate(ctx context.Context, what string, ends []int64) error {
	if len(m.broker.nodes) > 1 || m.broker.writeOnly { // A lean consumer knows only one node.
		return nil
	}
	if err := m.prepareRound(0); err != nil {
		return err
	}
	var size int64
	took, err := m.withLeanClients(ctx, []string{m.broker.nodes[0].address}, func(_ int, c *loadgen.Conn, _ time.Time) (err error) {
		size, err = c.Consume(m.topic, ends)
		return err
	})
	m.add(what, float64(size)/1e6/took.elapsed.Seconds(), bench.MetricMBps)
	return err
}

// leanConsume lets a consumer for each address read the whole topic, as often as half of a round allows.
func (m *measurement) leanConsume(ctx context.Context, who string, addresses []string, ends []int64) error {
	if err := m.prepareRound(0); err != nil {
		return err
	}
	sizes := make([]int64, len(addresses))
	took, err := m.withLeanClients(ctx, addresses, func(i int, c *loadgen.Conn, until time.Time) error {
		for sizes[i] == 0 || time.Until(until) > m.length/2 {
			size, err := c.Consume(m.topic, ends)
			if sizes[i] += size; err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	size := float64(sum(sizes))
	m.add(fmt.Sprintf("consumed by %s, MB/s", who), size/1e6/took.elapsed.Seconds(), bench.MetricMBps)
	m.add(fmt.Sprintf("  processor time for a GiB, by %s", who), took.processor.Seconds()*(1<<30)/size, bench.MetricSeconds)
	return nil
}

// cost is the time that some work took, and the broker's processor time for it.
type cost struct{ elapsed, processor time.Duration }

// withLeanClients connects to each address, and then lets all work side by side for a round.
func (m *measurement) withLeanClients(ctx context.Context, addresses []string, work func(i int, c *loadgen.Conn, until time.Time) error) (cost, error) {
	var clients []*loadgen.Conn
	for _, address := range addresses {
		c, err := m.dial(ctx, address)
		if err != nil {
			return cost{}, err
		}
		defer c.Close()
		clients = append(clients, c)
	}
	before, _, err := m.broker.usage()
	if err != nil {
		return cost{}, err
	}
	var wait sync.WaitGroup
	errs, began := make([]error, len(clients)), time.Now()
	for i, c := range clients {
		wait.Go(func() { errs[i] = work(i, c, began.Add(m.length)) })
	}
	wait.Wait()
	elapsed := time.Since(began)
	after, _, err := m.broker.usage()
	return cost{elapsed, after - before}, errors.Join(append(errs, err)...)
}

// dial connects a lean client, with TLS if the address is that of the listener for it.
func (m *measurement) dial(ctx context.Context, address string) (*loadgen.Conn, error) {
	if address == m.broker.nodes[0].tlsAddress {
		return loadgen.DialTLS(ctx, address, m.broker.certificate.client, startMax)
	}
	return loadgen.Dial(ctx, address, startMax)
}

// leaders returns the address of the leader of each partition of the topic.
func (m *measurement) leaders(ctx context.Context, c kmsg.Requestor) ([]string, error) {
	ctx, cancel := context.WithTimeout(ctx, startMax)
	defer cancel()
	layout, err := loadgen.AwaitLayout(ctx, c, m.topic)
	return layout.Leaders, err
}

func sum(all []int64) (total int64) {
	for _, n := range all {
		total += n
	}
	return total
}
