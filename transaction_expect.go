package oncelog

import (
	"context"

	"github.com/oncelog/oncelog/log"
)

// conflict is the actual end of a partition, after an expectation of a transaction failed.
type conflict struct {
	TopicPartition
	end int64
}

// Expect makes the transaction conditional: its next record in the partition must get this
// offset, so that no other writer has appended since the caller read up to there. Otherwise
// Commit returns an ErrAbortNeeded that wraps an *UnexpectedEndError.
//
// After that, abort, and call Begin or Transact again. It waits until the records in the way
// can be read at ReadCommitted. Read them, and decide again. Markers of transactions also take
// offsets, so use Reader.Position, not the offset after the last record.
//
// The expectation is about the partition, not about a key in it; see AppendOptions.Expect. It is checked
// when that record is appended, so it has no effect if the transaction sends nothing more to the partition.
//
// Errors: the same as Send.
func (t *Txn) Expect(ctx context.Context, tp TopicPartition, offset int64) error {
	p := t.producer
	if err := p.rlock(ctx); err != nil {
		return err
	}
	defer p.gate.RUnlock()
	if err := p.usable(t); err != nil {
		return err
	}
	l, err := p.lockAccumulator(ctx, "", &tp, nil)
	if err != nil {
		return err
	}
	defer l.mu.Unlock()
	if err := l.publish(ctx); err != nil { // the expectation does not apply to earlier records
		return err
	}
	l.expect = ExpectOffset(offset)
	return nil
}

// awaitConflict waits until readers at ReadCommitted can see the records that made the last
// expectation fail. The last transaction has ended by then, so two transactions never wait for
// each other.
func (p *Producer) awaitConflict(ctx context.Context) error {
	c := p.conflict.Load()
	if c == nil {
		return nil
	}
	if l, err := p.store.catalog.Partition(c.TopicPartition); err == nil {
		_ = l.Wait(ctx, log.FrontierLastStable, c.end) // the next Send returns the error of a failed partition
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	p.conflict.Store(nil)
	return nil
}
