package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/bench"
	"github.com/oncelog/oncelog/internal/measure/loadgen"
)

// probePause is the time between two tries to write, and so how exact a fail-over is measured.
const probePause = 5 * time.Millisecond

// failovers measures how long a partition takes no record after its leader was killed, paused or
// stopped: from the last acknowledgement of that node to the first of another one.
func (m *measurement) failovers(ctx context.Context) error {
	c, err := m.broker.client()
	if err != nil {
		return err
	}
	defer c.Close()
	if err := m.create(ctx, c, m.settings.partitions); err != nil {
		return err
	}
	for _, way := range []struct {
		what   string
		signal syscall.Signal
	}{{"kill -9", syscall.SIGKILL}, {"SIGSTOP", syscall.SIGSTOP}, {"SIGTERM", syscall.SIGTERM}} {
		leader, err := m.awaitInSync(ctx, c)
		if err != nil {
			return err
		}
		gap, err := m.failover(ctx, leader, way.signal)
		if err != nil {
			return fmt.Errorf("after %s: %w", way.what, err)
		}
		m.add(fmt.Sprintf("no leader after %s, partitions: %d", way.what, m.settings.partitions), gap.Seconds(), bench.MetricSeconds)
		if way.signal == syscall.SIGSTOP {
			way.signal = syscall.SIGKILL
		}
		if err := leader.end(way.signal); err != nil {
			return err
		}
		if err := m.broker.start(ctx); err != nil {
			return err
		}
	}
	_, err = m.awaitInSync(ctx, c)
	return err
}

// failover sends the signal to the leader of partition 0 while every node is asked to write to it.
func (m *measurement) failover(ctx context.Context, leader *node, signal syscall.Signal) (time.Duration, error) {
	records, err := loadgen.EventBatch(batch.CodecNone, 1, smallBytes)
	if err != nil {
		return 0, err
	}
	var probes sync.WaitGroup
	defer probes.Wait()
	ctx, cancel := context.WithTimeout(ctx, startMax)
	defer cancel()
	acknowledged := make(chan *node)
	for _, n := range m.broker.nodes {
		probes.Go(func() { m.probe(ctx, n, records, acknowledged) })
	}
	for last := (time.Time{}); ; last = time.Now() {
		select {
		case <-ctx.Done():
			return 0, fmt.Errorf("no node takes a record: %w", ctx.Err())
		case n := <-acknowledged:
			switch {
			case n != leader && last.IsZero():
				return 0, errors.New("the lead has moved before the signal")
			case n != leader:
				return time.Since(last), nil
			case last.IsZero():
				if err := leader.process.Process.Signal(signal); err != nil {
					return 0, err
				}
			}
		}
	}
}

// probe sends a batch to a node again and again, and reports each acknowledgement. Refusals and
// broken connections are what it expects.
func (m *measurement) probe(ctx context.Context, n *node, records batch.Batch, acknowledged chan<- *node) {
	for ; ctx.Err() == nil; time.Sleep(probePause) {
		c, err := loadgen.Dial(ctx, n.address, startMax)
		if err != nil {
			continue
		}
		for ; ; time.Sleep(probePause) {
			if _, err := c.Produce(m.topic, 0, records, 1, time.Time{}); err != nil {
				break
			}
			select {
			case acknowledged <- n:
			case <-ctx.Done():
			}
		}
		c.Close()
	}
}

// awaitInSync waits until every node has every partition of the topic, and returns the leader of
// partition 0.
func (m *measurement) awaitInSync(ctx context.Context, c kmsg.Requestor) (*node, error) {
	ctx, cancel := context.WithTimeout(ctx, startMax)
	defer cancel()
	request := kmsg.NewPtrMetadataRequest()
	request.Topics = []kmsg.MetadataRequestTopic{{Topic: &m.topic}}
	behind := func(p kmsg.MetadataResponseTopicPartition) bool {
		return p.Leader < 1 || len(p.ISR) < len(m.broker.nodes)
	}
	for inSync := 0; ; time.Sleep(200 * time.Millisecond) {
		response, err := request.RequestWith(ctx, c)
		if ctx.Err() != nil {
			return nil, errors.Join(fmt.Errorf("the nodes do not get in sync: %w", ctx.Err()), err)
		}
		if inSync++; err != nil || len(response.Topics[0].Partitions) == 0 || slices.ContainsFunc(response.Topics[0].Partitions, behind) {
			inSync = 0
		}
		if inSync > 5 { // for a second, since the node that answers may not know the latest
			all := response.Topics[0].Partitions
			first := slices.IndexFunc(all, func(p kmsg.MetadataResponseTopicPartition) bool { return p.Partition == 0 })
			return m.broker.nodes[all[first].Leader-1], nil
		}
	}
}
