package load

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
)

const topic = "load"

// operation performs the n-th operation of a writer.
type operation func(ctx context.Context, writer, n int) error

// prepare creates the topic and the producers of the work, and returns its operation.
func (w Work) prepare(ctx context.Context, s *oncelog.Store) (operation, error) {
	if err := s.CreateTopic(ctx, topic, oncelog.TopicConfig{Partitions: w.Partitions}); err != nil {
		return nil, err
	}
	value := make([]byte, w.ValueBytes)
	for i := range value {
		value[i] = byte(rand.Uint32())
	}
	if w.Touched > 0 {
		return w.transactions(ctx, s, value)
	}
	return w.appends(s, value)
}

func (w Work) partition(i int) oncelog.TopicPartition {
	return oncelog.TopicPartition{Topic: topic, Index: int32(i % w.Partitions)}
}

// batchOf returns a batch with one record.
func batchOf(value []byte) (batch.Batch, error) {
	var builder batch.Builder
	builder.Reset(nil, batch.Plain)
	builder.Add(time.Now().UnixMilli(), nil, value)
	return builder.Finish()
}

// appends returns an operation with which each writer visits one partition after the other. The writers begin at even distances.
func (w Work) appends(s *oncelog.Store, value []byte) (operation, error) {
	b, err := batchOf(value)
	if err != nil {
		return nil, err
	}
	distance := max(w.Partitions/w.Writers, 1)
	return func(ctx context.Context, writer, n int) error {
		_, err := s.Append(ctx, w.partition(writer*distance+n), b, oncelog.AppendOptions{})
		return err
	}, nil
}

// transactions returns an operation with which each writer commits to the same partitions again and again.
func (w Work) transactions(ctx context.Context, s *oncelog.Store, value []byte) (operation, error) {
	producers := make([]*oncelog.Producer, w.Writers)
	for i := range producers {
		p, err := s.NewProducer(ctx, oncelog.ProducerOptions{TransactionalID: fmt.Sprint("writer-", i)})
		if err != nil {
			return nil, err
		}
		producers[i] = p
	}
	return func(ctx context.Context, writer, _ int) error {
		t, err := producers[writer].Begin(ctx)
		if err != nil {
			return err
		}
		for i := range w.Touched {
			if _, err := t.SendTo(ctx, w.partition(writer+i), oncelog.Message{Value: value}); err != nil {
				return err
			}
		}
		return t.Commit(ctx)
	}, nil
}
