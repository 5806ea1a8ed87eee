package stress

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/test/rig"
)

// The topics that writers append to.
const (
	steady  = "steady"  // at level fsync
	altered = "altered" // at changing levels
	mapped  = "mapped"  // at level os
	cut     = "cut"     // with truncations
)

var topics = []struct {
	name       string
	partitions int
	config     oncelog.TopicConfig
}{
	{steady, 48, oncelog.TopicConfig{}},
	{altered, 8, oncelog.TopicConfig{}},
	{mapped, 8, oncelog.TopicConfig{Durability: oncelog.DurabilityOS}},
	{cut, 4, oncelog.TopicConfig{}},
	{moved, width, oncelog.TopicConfig{}},
	{sent, 4, oncelog.TopicConfig{}},
}

const (
	writers      = 16
	segmentBytes = 1 << 20
	firstID      = 1 << 48 // first producer id of the writers
)

// topics creates the topics that do not exist yet.
func (r *run) topics(store *oncelog.Store) error {
	for _, t := range topics {
		t.config.Partitions, t.config.Cleanup = t.partitions, oncelog.CleanupDelete
		if err := store.CreateTopic(context.Background(), t.name, t.config); err != nil && !errors.Is(err, oncelog.ErrTopicExists) {
			return err
		}
	}
	if err := store.CreateTopic(context.Background(), table, tableConfig); !errors.Is(err, oncelog.ErrTopicExists) {
		return err
	}
	return nil
}

// writer is an idempotent producer. It has at most one pending batch per partition, and sends
// it again until it is acknowledged.
type writer struct {
	run        *run
	name       string
	number     int
	partitions []*written
}

// written is what a writer sent to a partition.
type written struct {
	oncelog.TopicPartition

	offsets []int64 // of each acknowledged record
	pending batch.Batch
	count   int // records in pending
}

func newWriter(r *run, number int) *writer {
	w := &writer{run: r, name: fmt.Sprintf("append of writer %d", number), number: number}
	for _, t := range topics[:4] {
		for i := range t.partitions {
			w.partitions = append(w.partitions, &written{Topic: t.name, Index: int32(i)})
		}
	}
	return w
}

// step sends one batch.
func (w *writer) step(store *oncelog.Store) error {
	ctx, cancel := within()
	defer cancel()
	return w.send(ctx, store, w.partitions[rand.IntN(len(w.partitions))])
}

func (w *writer) send(ctx context.Context, store *oncelog.Store, p *written) error {
	if p.pending == nil {
		if err := w.build(p); err != nil {
			return err
		}
	}
	a, err := rig.Append(ctx, store, p.TopicPartition, p.pending, oncelog.AppendOptions{})
	if errors.Is(err, oncelog.ErrClosed) && !w.run.closing.Load() {
		return fmt.Errorf("%s: an open store returns %v", p.TopicPartition, err)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", p.TopicPartition, err)
	}
	if got := int(a.LastOffset - a.BaseOffset + 1); got != p.count {
		return fmt.Errorf("%s: a batch of %d records got the offsets %d to %d", p.TopicPartition, p.count, a.BaseOffset, a.LastOffset)
	}
	for i := range p.count {
		p.offsets = append(p.offsets, a.BaseOffset+int64(i))
	}
	p.pending = nil
	return nil
}

// build builds the next batch. Most are small, some use a good part of the memory, and some are
// so large that the journal only refers to them.
func (w *writer) build(p *written) error {
	size := rand.IntN(200)
	switch n := rand.IntN(1000); {
	case n < 2:
		size = rand.IntN(segmentBytes - 200)
	case n < 40:
		size = 20 << 10
	}
	var b batch.Builder
	b.Reset(nil, batch.BuilderOptions{
		Producer: batch.Producer{ID: firstID + int64(w.number)}, BaseSequence: int32(len(p.offsets)), LeaderEpoch: batch.None,
	})
	p.count = 1 + rand.IntN(3)
	for i := range p.count {
		value := make([]byte, 8+size/p.count)
		binary.BigEndian.PutUint32(value, uint32(w.number))
		binary.BigEndian.PutUint32(value[4:], uint32(len(p.offsets)+i))
		b.Add(time.Now().UnixMilli(), nil, value)
	}
	var err error
	p.pending, err = b.Finish()
	return err
}

// sendPending sends the pending batches.
func (w *writer) sendPending(store *oncelog.Store) error {
	for _, p := range w.partitions {
		if p.pending != nil {
			if err := w.send(context.Background(), store, p); err != nil {
				return fmt.Errorf("%s: %w", w.name, err)
			}
		}
	}
	return nil
}
