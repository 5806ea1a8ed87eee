package kill

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/test/rig"
	"github.com/oncelog/oncelog/log"
)

// writing has the state of a writer in a child.
type writing struct {
	*child
	w         *writer
	builder   batch.Builder
	buffer    []byte
	pause     *rand.Rand
	waiting   []record // published batches that are not yet durable
	journaled int64    // bytes for progress.journaled that are not yet counted
}

// appendAll sends one batch after the other, starting with the first that is not stored.
// It returns only on error.
func (w *writing) appendAll(ctx context.Context) error {
	n := -1
	for turn, at := range w.w.route {
		next := turn
		if s, ok := w.last[stream{w.w.id, at}]; ok {
			next = s.n + len(w.w.route)
		}
		if n < 0 || next < n {
			n = next
		}
	}
	for unused := slices.Clone(w.w.route); ; n++ {
		if s, ok := w.last[stream{w.w.id, w.w.at(n)}]; ok && n <= s.n {
			continue // stored, although earlier batches of its burst were lost
		}
		if err := w.append(ctx, n); err != nil {
			return fmt.Errorf("batch %d to %v: %w", n, places[w.w.at(n)].TopicPartition, err)
		}
		if i := slices.Index(unused, w.w.at(n)); i >= 0 {
			if unused = slices.Delete(unused, i, i+1); len(unused) == 0 {
				w.progress.begun.Add(1)
			}
		}
		if w.w.pause > 0 {
			time.Sleep(time.Duration(w.pause.IntN(w.w.pause)) * time.Microsecond)
		}
	}
}

// append sends the n-th batch and records the result.
func (w *writing) append(ctx context.Context, n int) error {
	b, err := w.workload.build(&w.builder, w.buffer[:0], w.w, n)
	if err != nil {
		return err
	}
	w.buffer = b
	if err := w.records.write(sends, w.w.id, n, 0); err != nil {
		return err
	}
	p := &places[w.w.at(n)]
	o := oncelog.AppendOptions{NoWait: w.w.burst > 0}
	if w.w.fsync {
		o.Durability = oncelog.DurabilityFsync
	}
	if len(b) <= smallBytes && p.topic.level == oncelog.DurabilityFsync {
		w.journaled += int64(len(b))
	}
	hanging := w.progress.hanging.Load() && !p.topic.kept
	a, err := rig.Append(ctx, w.store, p.TopicPartition, b, o)
	switch {
	case p.topic.kept && isBehind(err), err == nil && a.Duplicate && a.LastOffset < a.LogStart:
		// An earlier child stored the batch, deleted its records, and was killed before
		// it recorded the answer.
		return w.records.write(knownGone, w.w.id, n, 0)
	case err != nil:
		return err
	case a.Duplicate:
		return fmt.Errorf("answered as a duplicate of offset %d, which no snapshot has", a.BaseOffset)
	case o.NoWait && p.topic.level == oncelog.DurabilityFsync:
		return w.answered(ctx, record{published, w.w.id, n, a.BaseOffset}, hanging)
	case hanging && p.topic.level == oncelog.DurabilityOS && !w.progress.withheld.Swap(true):
		select {} // until the process is killed
	case len(b) > largeBytes && !p.topic.kept:
		w.progress.large.Store(true)
	}
	w.countJournaled()
	return w.records.write(acked, w.w.id, n, a.BaseOffset)
}

// isBehind reports whether a batch was refused because its producer has stored later ones.
func isBehind(err error) bool {
	refused, ok := errors.AsType[*oncelog.SequenceError](err)
	return ok && refused.Got < refused.Want
}

// answered records that a batch is published, which the journal never gets if unwritten is set. At
// the end of a burst it waits until all of its batches are durable.
func (w *writing) answered(ctx context.Context, r record, unwritten bool) error {
	if err := w.records.write(r.kind, r.writer, r.n, r.base); err != nil {
		return err
	}
	if unwritten {
		w.progress.unwritten.Store(true)
	}
	if w.waiting = append(w.waiting, r); len(w.waiting) < w.w.burst || w.w.restless && w.Moment == afterHang {
		return nil
	}
	for _, r := range w.waiting {
		l, err := owner.Inside(w.store).Log(places[w.w.at(r.n)].TopicPartition)
		if err == nil {
			err = l.Wait(ctx, log.FrontierDurable, r.base+int64(w.w.records))
		}
		if err == nil {
			err = w.records.write(acked, r.writer, r.n, r.base)
		}
		if err != nil {
			return err
		}
	}
	w.waiting = w.waiting[:0]
	w.countJournaled()
	return nil
}

// countJournaled adds what the writer has sent to the progress, once all of it is durable.
func (w *writing) countJournaled() {
	if len(w.waiting) == 0 {
		w.progress.journaled.Add(w.journaled)
		w.journaled = 0
	}
}

// sendAgain sends the last stored batch of every stream again, as a producer does that
// received no answer. The store must recognise it as a duplicate, with its offset.
func sendAgain(ctx context.Context, s *workload, store *oncelog.Store, last map[stream]stored) error {
	var builder batch.Builder
	for who, is := range last {
		b, err := s.build(&builder, nil, &s.writers[who.writer], is.n)
		if err != nil {
			return err
		}
		p := &places[who.at]
		a, err := store.Append(ctx, p.TopicPartition, b, oncelog.AppendOptions{})
		switch {
		case is.base < 0 && (isBehind(err) || err == nil && a.Duplicate && a.LastOffset < a.LogStart):
		case err != nil:
			return fmt.Errorf("batch %d of writer %d, sent to %v again: %w", is.n, who.writer, p.TopicPartition, err)
		case !a.Duplicate || a.BaseOffset != is.base:
			return fmt.Errorf("batch %d of writer %d, sent to %v again, got the answer %+v; it is at offset %d", is.n, who.writer, p.TopicPartition, a, is.base)
		}
	}
	return nil
}
