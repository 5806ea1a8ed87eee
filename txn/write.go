package txn

import (
	"context"
	"errors"
	"fmt"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/store/statetopic"
	"github.com/oncelog/oncelog/log"
)

// write publishes a record in the log from which the state of the id was read. found has the partitions of a
// commit. After an error with an unknown outcome, the log is read again before the next decision.
func (h *handle) write(ctx context.Context, l *log.Log, t *Transaction, found *partitionList, durable bool) (at position, err error) {
	c := h.c
	t.V0, t.more = t.V0 && c.writesV0(), moreTags{}
	t.isCut = t.isCut && t.State == Ongoing
	most := owner.Inside(l).LiveConfig().BatchMost()
	w := statetopic.NewWriter()
	b, err := c.buildRecord(w, h.id, t, found, most, durable)
	switch {
	case err != nil:
	case t.inDoubt() && t.NextEpoch >= 0: // a takeover, which must be as possible as a decision
		at, err = c.publish(ctx, h.n, l, b, reserves[Empty])
	case t.State == Ongoing && len(b)+decisionBytes > most:
		err = fmt.Errorf("%w: %d take a record of %d bytes, the transaction log takes %d", ErrTooManyPartitions, len(t.Partitions), len(b), most)
	default:
		at, err = c.publish(ctx, h.n, l, b, reserves[t.State])
	}
	w.Release()
	return at, err
}

// reserves has the reserved space that records of each state may use on a full disk, so
// that transactions can end and their producers can be initialised again.
var reserves = [...]log.Reserve{
	Empty:         log.ReserveQuarter,
	PrepareCommit: log.ReserveHalf, PrepareAbort: log.ReserveHalf,
	CompleteCommit: log.ReserveAll, CompleteAbort: log.ReserveAll,
}

// decisionBytes is how much longer the record of a decision can be than that of the
// ongoing transaction: one or two tagged fields. Every transaction that can begin can
// therefore end.
const decisionBytes = 64

// publish appends a batch of records to a partition of the transaction log. It returns
// log.ErrOutcomeUnknown if the batch may be in the log despite the error.
func (c *Coordinator) publish(ctx context.Context, n int, l *log.Log, b batch.Batch, reserve log.Reserve) (position, error) {
	if err := l.Failed(); err != nil {
		return position{}, fmt.Errorf("%w: %w", ErrUnavailable, err)
	}
	var a log.Appended
	err := owner.Inside(l).AppendTo(ctx, &a, b, &log.AppendOptions{NoWait: true, Origin: log.OriginCoordinator, Reserve: reserve}, owner.BuiltIf(true))
	switch {
	case err == nil:
		return position{l, a.LastOffset + 1}, nil
	case errors.Is(err, log.ErrLatched), errors.Is(err, log.ErrOutcomeUnknown):
		c.states[n].unsure.Store(true)
		err = errors.Join(log.ErrOutcomeUnknown, err)
	}
	return position{}, fmt.Errorf("%w: %w", ErrUnavailable, err)
}

// buildRecord returns a batch with the record of an id. A commit with so many partitions that
// its header would exceed most bytes has none if it is durable, and fails with errNoFirsts otherwise.
func (c *Coordinator) buildRecord(w *statetopic.Writer, id string, t *Transaction, found *partitionList, most int, durable bool) (batch.Batch, error) {
	w.Reset(batch.Plain)
	w.Key, w.Value = AppendKey(w.Key[:0], id), AppendValue(w.Value[:0], t)
	if size := len(w.Value); t.needsFirsts() {
		w.Value = c.appendFirsts(w.Value, t, found)
		w.Add(t.UpdatedMs, w.Key, w.Value[:size], batch.RecordHeader{Key: firstsHeader, Value: w.Value[size:]})
		if b, err := w.Finish(); err != nil || len(b) <= most {
			return b, err
		}
		if !durable {
			return nil, errNoFirsts
		}
		w.Reset(batch.Plain)
		w.Value = w.Value[:size]
	}
	w.Add(t.UpdatedMs, w.Key, w.Value)
	return w.Finish()
}

// many configures writeMany.
type many struct {
	pending State // pending state of the ids during the write
	// value returns the value of an id's record, or not ok to skip the id. It may use the
	// writer's memory. apply sets the state after the write. Both are called with the shard
	// locked.
	value func(*statetopic.Writer, *entry) (value []byte, ok bool)
	apply func(e *entry, at int64)
}

// writeMany publishes one batch with records of ids of one partition. It skips ids with a
// change in progress, and returns how many ids of the list it has processed.
func (c *Coordinator) writeMany(ctx context.Context, n int, l *log.Log, ids []string, m many) (dealt int, err error) {
	w := statetopic.NewWriter()
	defer w.Release()
	w.Reset(batch.Plain)
	most := statetopic.BatchBytes(l)
	var going []*entry
	for full := false; dealt < len(ids); dealt++ {
		s := c.shard(ids[dealt])
		s.mu.Lock()
		// After a write with an unknown outcome, the state must be read again first.
		if e := s.entries[ids[dealt]]; e != nil && e.pending == pendingNone && !c.states[n].unsure.Load() {
			value, ok := m.value(w, e)
			if full = ok && len(going) > 0 && w.Len()+len(e.id)+len(value) > most; ok && !full {
				e.pending, e.changing = m.pending, true
				going = append(going, e)
				w.Key = AppendKey(w.Key[:0], e.id)
				w.Add(c.now(), w.Key, value)
			}
		}
		s.mu.Unlock()
		if full {
			break
		}
	}
	if len(going) == 0 {
		return dealt, nil
	}
	b, err := w.Finish()
	var at position
	if err == nil {
		at, err = c.publish(ctx, n, l, b, log.ReserveNone)
	}
	for i, e := range going {
		s := c.shard(e.id)
		s.mu.Lock()
		if err == nil && c.states[n].log.Load() == l {
			m.apply(e, at.end-int64(len(going)-i))
		}
		e.changing = false
		e.settle()
		s.mu.Unlock()
	}
	return dealt, err
}
