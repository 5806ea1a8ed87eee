// Package totals is a workload with state for Store.RunPipeline, and its naive model. The simulator pipelinesim and
// the kill test share it.
//
// Each input record has a key and an amount. The handler adds the amount to the total of its partition and key, and
// sends two records: the new total to a compacted topic that all workers share, and a line to the output topic of
// the partition. The model computes both from the committed input below the group's offsets.
package totals

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
)

// The names in the store.
const (
	Group      = "totals"
	InputTopic = "amounts"
	StateTopic = "totals"
)

// PartitionsMax is the highest number of input partitions.
const PartitionsMax = 4

// OutputTopic returns the topic with the lines of an input partition. It has one partition.
func OutputTopic(partition int32) string { return fmt.Sprint("lines-", partition) }

// Topics describes the topics of the workload.
type Topics struct {
	Partitions           int // of the input
	Input, State, Output oncelog.Durability
}

// Create creates the topics that are missing.
func (t Topics) Create(ctx context.Context, s *oncelog.Store) (errs error) {
	create := func(name string, c oncelog.TopicConfig) {
		if err := s.CreateTopic(ctx, name, c); !errors.Is(err, oncelog.ErrTopicExists) {
			errs = errors.Join(errs, err)
		}
	}
	create(InputTopic, oncelog.TopicConfig{Partitions: t.Partitions, Durability: t.Input})
	// Its batches are small, so that they are appended before the commit, and a crash leaves ongoing transactions.
	create(StateTopic, oncelog.TopicConfig{Partitions: 2, Durability: t.State, Cleanup: oncelog.CleanupCompact, BatchBytesMax: 1 << 10})
	for partition := range int32(PartitionsMax) {
		create(OutputTopic(partition), oncelog.TopicConfig{Durability: t.Output})
	}
	return errs
}

// NewFeeder returns the producer for Feed. That ends the transaction of the former one.
func NewFeeder(ctx context.Context, s *oncelog.Store) (*oncelog.Producer, error) {
	return s.NewProducer(ctx, oncelog.ProducerOptions{TransactionalID: "feeder"})
}

// Feed appends n input records in a transaction, and commits or aborts it. The amounts of an aborted one are
// negative.
func Feed(ctx context.Context, feeder *oncelog.Producer, n int, commit bool) error {
	tx, err := feeder.Begin(ctx)
	if err != nil {
		return err
	}
	for range n {
		amount := 1 + rand.IntN(1000)
		if !commit {
			amount = -amount
		}
		m := oncelog.Message{Key: fmt.Append(nil, "key", rand.IntN(12)), Value: fmt.Append(nil, amount)}
		if _, err := tx.Send(ctx, InputTopic, m); err != nil {
			return err
		}
	}
	if commit {
		return tx.Commit(ctx)
	}
	if err := feeder.Flush(ctx); err != nil {
		return err
	}
	return tx.Abort(ctx)
}

// ErrBroken marks a broken guarantee, as opposed to an error of the store.
var ErrBroken = errors.New("a guarantee is broken")

func brokenf(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrBroken, fmt.Sprintf(format, args...))
}

// Handler has the state of one call of RunPipeline. Call Load first.
type Handler struct {
	mu     sync.Mutex // guards the rest
	totals map[string]int
	next   [PartitionsMax]int64 // the offset after the last record that Handle has seen
}

// Load reads the totals.
func (h *Handler) Load(ctx context.Context, s *oncelog.Store) (err error) {
	h.totals, err = readTotals(ctx, s)
	return err
}

func readTotals(ctx context.Context, s *oncelog.Store) (map[string]int, error) {
	totals := map[string]int{}
	err := s.ReadTopic(ctx, StateTopic, func(r *oncelog.Record) (err error) {
		totals[string(r.Key)], err = strconv.Atoi(string(r.Value))
		return err
	})
	return totals, err
}

// padding fills a batch of StateTopic after a few records.
var padding = []batch.RecordHeader{{Key: "padding", Value: make([]byte, 200)}}

// Handle is the handler. It returns ErrBroken for a record that is aborted, repeated or out of order.
func (h *Handler) Handle(_ context.Context, r *oncelog.Record, out *oncelog.Output) error {
	in, err := parseInput(r)
	if err != nil {
		return err
	}
	h.mu.Lock()
	next := h.next[r.Index]
	h.next[r.Index] = r.Offset + 1
	h.totals[in.key] += in.amount
	total := h.totals[in.key]
	h.mu.Unlock()
	if r.Offset < next {
		return brokenf("one call sees offset %d of partition %d after offset %d", r.Offset, r.Index, next-1)
	}
	if err := out.Send(OutputTopic(r.Index), oncelog.Message{Value: []byte(in.line(total))}); err != nil {
		return err
	}
	return out.Send(StateTopic, oncelog.Message{Key: []byte(in.key), Value: fmt.Append(nil, total), Headers: padding})
}

// input is a committed input record.
type input struct {
	offset int64
	key    string // with its partition
	amount int
}

func parseInput(r *oncelog.Record) (input, error) {
	amount, err := strconv.Atoi(string(r.Value))
	if err != nil || amount <= 0 {
		return input{}, brokenf("offset %d of partition %d has %q, which was never committed", r.Offset, r.Index, r.Value)
	}
	return input{offset: r.Offset, key: fmt.Sprintf("%d/%s", r.Index, r.Key), amount: amount}, nil
}

// line returns the output for the record.
func (in input) line(total int) string { return fmt.Sprintf("%d: %s=%d", in.offset, in.key, total) }
