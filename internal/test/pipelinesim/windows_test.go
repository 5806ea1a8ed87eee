package pipelinesim

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"strconv"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/test/totals"
)

// This workload uses MoreTopics, Flush and Tick. It adds up the amounts of two inputs for each partition and window of
// time. The handler only collects, Flush sends the changed sums, and Tick closes the windows that have ended. The store
// sets the timestamps, so no record may be late.
var windowsWorkload = workload{
	inputs: windowInputs, quietTime: 4 * time.Second,
	create: createWindows, feed: feedWindows, newHandler: newWindows, check: checkWindows,
}

var windowInputs = []string{totals.InputTopic, "more-amounts"}

const windowMs = 300

// window identifies a sum.
type window struct {
	partition int32
	endMs     int64
}

func windowOf(r *oncelog.Record) window {
	return window{partition: r.Index, endMs: (r.Timestamp/windowMs + 1) * windowMs}
}

func (w window) line(sum int) []byte { return fmt.Append(nil, w.partition, w.endMs, sum) }
func (w window) key() []byte         { return fmt.Append(nil, w.partition, w.endMs) }

func brokenf(format string, args ...any) error {
	return fmt.Errorf("%w: %s", totals.ErrBroken, fmt.Sprintf(format, args...))
}

// createWindows also completes the addition of a partition that a crash has interrupted.
func createWindows(ctx context.Context, s *oncelog.Store, t totals.Topics) error {
	partitions := t.Partitions
	for _, name := range windowInputs {
		err := s.CreateTopic(ctx, name, oncelog.TopicConfig{Partitions: t.Partitions, Durability: t.Input, Timestamps: batch.LogAppendTime})
		if err != nil && !errors.Is(err, oncelog.ErrTopicExists) {
			return err
		}
		input, err := s.Topic(name)
		if err == nil && len(input.Partitions) < partitions {
			err = s.AddPartitions(ctx, name, partitions)
		}
		if err != nil {
			return err
		}
		partitions = max(partitions, len(input.Partitions))
	}
	return t.Create(ctx, s)
}

// feedWindows leaves some transactions ongoing for longer than the interval of the ticks.
func feedWindows(ctx context.Context, feeder *oncelog.Producer, n int, commit bool) error {
	tx, err := feeder.Begin(ctx)
	if err != nil {
		return err
	}
	for range n {
		m := oncelog.Message{Key: fmt.Append(nil, rand.IntN(12)), Value: fmt.Append(nil, 1+rand.IntN(1000))}
		if _, err := tx.Send(ctx, windowInputs[rand.IntN(2)], m); err != nil {
			return err
		}
	}
	if err := feeder.Flush(ctx); err != nil {
		return err
	}
	if rand.IntN(3) == 0 {
		time.Sleep(rand.N(1500 * time.Millisecond))
	}
	if commit {
		return tx.Commit(ctx)
	}
	return tx.Abort(ctx)
}

// windows has the state of one call. Each element of its slices belongs to one worker, so it needs no lock.
type windows struct {
	open, collected []map[window]int
	caughtUpMs      []int64
}

func newWindows(o *oncelog.PipelineOptions) handler {
	h := &windows{caughtUpMs: make([]int64, o.Workers)}
	for range o.Workers {
		h.open = append(h.open, map[window]int{})
		h.collected = append(h.collected, map[window]int{})
	}
	o.MoreTopics = windowInputs[1:]
	o.Flush = h.flush
	o.Tick = h.tick
	return h
}

func (h *windows) workerOf(w window) int { return int(w.partition) % len(h.open) }

func (h *windows) Load(ctx context.Context, s *oncelog.Store) error {
	open, err := readOpenWindows(ctx, s)
	for w, sum := range open {
		h.open[h.workerOf(w)][w] = sum
	}
	return err
}

func readOpenWindows(ctx context.Context, s *oncelog.Store) (map[window]int, error) {
	open := map[window]int{}
	err := s.ReadTopic(ctx, totals.StateTopic, func(r *oncelog.Record) error {
		var w window
		_, err := fmt.Sscan(string(r.Key), &w.partition, &w.endMs)
		delete(open, w)
		if err == nil && r.Value != nil {
			open[w], err = strconv.Atoi(string(r.Value))
		}
		return err
	})
	return open, err
}

func (h *windows) Handle(_ context.Context, r *oncelog.Record, _ *oncelog.Output) error {
	w := windowOf(r)
	worker := h.workerOf(w)
	if r.Timestamp < h.caughtUpMs[worker] {
		return brokenf("offset %d of %s has the time %d, and comes after the tick for %d", r.Offset, r.TopicPartition, r.Timestamp, h.caughtUpMs[worker])
	}
	amount, err := strconv.Atoi(string(r.Value))
	h.collected[worker][w] += amount
	return err
}

// padding makes each change of the state fill a batch, so that a crash leaves ongoing transactions.
var padding = []batch.RecordHeader{{Key: "padding", Value: make([]byte, 600)}}

func (h *windows) flush(_ context.Context, worker int, out *oncelog.Output) (err error) {
	for w, more := range h.collected[worker] {
		h.open[worker][w] += more
		m := oncelog.Message{Key: w.key(), Value: fmt.Append(nil, h.open[worker][w]), Headers: padding}
		err = cmp.Or(err, out.Send(totals.StateTopic, m))
	}
	clear(h.collected[worker])
	return err
}

func (h *windows) tick(ctx context.Context, worker int, caughtUp time.Time, out *oncelog.Output) error {
	h.caughtUpMs[worker] = caughtUp.UnixMilli()
	err := h.flush(ctx, worker, out)
	for w, sum := range h.open[worker] {
		if w.endMs <= caughtUp.UnixMilli() {
			delete(h.open[worker], w)
			err = cmp.Or(err, out.Send(totals.OutputTopic(w.partition), oncelog.Message{Value: w.line(sum)}))
			err = cmp.Or(err, out.Send(totals.StateTopic, oncelog.Message{Key: w.key()}))
		}
	}
	return err
}

// checkWindows compares the open and the closed windows with the sums of the input below the group's offsets. No other
// input may belong to a closed window.
func checkWindows(ctx context.Context, s *oncelog.Store) (result totals.Result, err error) {
	defer func() { err = cmp.Or(ctx.Err(), err) }() // After the end of the context of Load, the next call may have run.
	offsets, err := totals.CommittedOffsets(ctx, s)
	if err != nil {
		return result, err
	}
	sums, err := readOpenWindows(ctx, s)
	if err != nil {
		return result, err
	}
	isClosed := map[window]bool{}
	for partition := range int32(totals.PartitionsMax) {
		err := s.ReadTopic(ctx, totals.OutputTopic(partition), func(r *oncelog.Record) error {
			var w window
			var sum int
			_, err := fmt.Sscan(string(r.Value), &w.partition, &w.endMs, &sum)
			if _, found := sums[w]; found {
				return brokenf("the window %v is closed, and is also open or closed again", w)
			}
			sums[w] = sum
			isClosed[w] = true
			result.Lines[partition] = append(result.Lines[partition], string(r.Value))
			return err
		})
		if err != nil {
			return result, err
		}
	}
	want := map[window]int{}
	for _, name := range windowInputs {
		err := s.ReadTopic(ctx, name, func(r *oncelog.Record) error {
			amount, err := strconv.Atoi(string(r.Value))
			switch w := windowOf(r); {
			case r.Offset < offsets[r.TopicPartition]:
				result.Done++
				want[w] += amount
			case isClosed[w]:
				return brokenf("the window %v was closed without offset %d of %s", w, r.Offset, r.TopicPartition)
			default:
				result.Waiting++
			}
			return err
		})
		if err != nil {
			return result, err
		}
	}
	if !maps.Equal(sums, want) {
		return result, brokenf("the sums at the offsets %v are\n%v, want\n%v", offsets, sums, want)
	}
	return result, nil
}
