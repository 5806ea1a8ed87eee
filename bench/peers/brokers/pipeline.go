package main

import (
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/oncelog/oncelog/bench"
)

const (
	pipelineRecords = 500 // in a transaction
	// pipelineBacklog is enough records that the loop never waits for one.
	pipelineBacklog = 100 * pipelineRecords

	pipelineRate = "records/s of a pipeline"
)

var errAborted = errors.New("a transaction of the pipeline was aborted")

// pipeline measures the exactly-once loop of a member of a group: it polls records, produces them again, and commits
// them with its offsets. It writes to the topic that it reads, so its input never ends.
func (m *measurement) pipeline(ctx context.Context) error {
	if err := m.fillPipeline(ctx); err != nil {
		return err
	}
	session, err := kgo.NewGroupTransactSession(m.broker.nodes[0].options(
		kgo.TransactionalID(m.topic), kgo.ConsumerGroup(m.topic), kgo.ConsumeTopics(m.topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.DefaultProduceTopic(m.topic), kgo.ProducerLinger(0), kgo.ProducerBatchCompression(kgo.NoCompression()))...)
	if err != nil {
		return err
	}
	defer session.Close()
	if err := copyFirst(ctx, session); err != nil {
		return err
	}
	usedBefore, _, err := m.broker.usage()
	if err != nil {
		return err
	}
	began, records := time.Now(), 0
	for records == 0 || time.Since(began) < m.length {
		n, err := copyOnce(ctx, session)
		if err != nil {
			return err
		}
		records += n
	}
	m.add(pipelineRate, float64(records)/time.Since(began).Seconds(), bench.MetricOps)
	used, _, err := m.broker.usage()
	m.add("  processor time for a record of it", (used-usedBefore).Seconds()/float64(records), bench.MetricSeconds)
	return err
}

// fillPipeline creates the topic of the round with the first input.
func (m *measurement) fillPipeline(ctx context.Context) error {
	all, err := m.prepare(ctx, 1, func(int) []kgo.Opt { return []kgo.Opt{kgo.MaxBufferedRecords(pipelineBacklog)} })
	defer closeAll(all)
	if err != nil {
		return err
	}
	backlog, value := make([]*kgo.Record, pipelineBacklog), make([]byte, smallBytes)
	for i := range backlog {
		backlog[i] = kgo.SliceRecord(value)
	}
	return all[0].ProduceSync(ctx, backlog...).FirstErr()
}

// copyFirst commits the transaction that joins the group and gets a producer id. A new Kafka refuses members until it
// has created its topic for offsets, and the client aborts its next transaction after such a refusal.
func copyFirst(ctx context.Context, s *kgo.GroupTransactSession) error {
	deadline := time.Now().Add(startMax)
	for {
		_, err := copyOnce(ctx, s)
		_, isJoining := errors.AsType[*kgo.ErrGroupSession](err)
		mayPass := (isJoining && kerr.IsRetriable(err)) || errors.Is(err, errAborted)
		if !mayPass || time.Now().After(deadline) {
			return err
		}
	}
}

// copyOnce commits one transaction, and returns how many records it had.
func copyOnce(ctx context.Context, s *kgo.GroupTransactSession) (int, error) {
	ctx, cancel := context.WithTimeout(ctx, startMax)
	defer cancel()
	fetched := s.PollRecords(ctx, pipelineRecords)
	if err := fetched.Err(); err != nil {
		return 0, err
	}
	if err := s.Begin(); err != nil {
		return 0, err
	}
	sent := kgo.AbortingFirstErrPromise(s.Client())
	for r := range fetched.RecordsAll() {
		s.Produce(ctx, kgo.SliceRecord(r.Value), sent.Promise())
	}
	if err := sent.Err(); err != nil {
		return 0, err
	}
	committed, err := s.End(ctx, kgo.TryCommit)
	if err == nil && !committed {
		err = errAborted
	}
	return fetched.NumRecords(), err
}
