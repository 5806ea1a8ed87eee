package oncelog

import (
	"context"

	"github.com/oncelog/oncelog/internal/store/hook"
	"github.com/oncelog/oncelog/log"
)

// Expect makes the transaction conditional: its next record in the partition must get this
// offset, so that no other writer has appended since the caller read up to there. Otherwise
// Commit returns an ErrAbortNeeded that wraps an *UnexpectedEndError.
//
// After that, abort, and call Begin or Transact again. It waits until the records in the way
// can be read at ReadCommitted. Read them, and decide again. Markers of transactions also take
// offsets, so use Reader.Position, not the offset after the last record.
//
// The expectation is about the partition, not about a key in it; see AppendOptions.Expect. It is checked
// when that record is appended, so it has no effect if the transaction sends nothing more to the partition. If it is
// already wrong before the transaction has written there, not even the abort's marker moves the end of the partition.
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
	if l.txn != t {
		l.useIn(t)
	}
	p.hasExpectations.Store(true)
	l.expect = ExpectOffset(offset)
	return nil
}

// refuseWrongExpectations drops the open batches for which wrongExpectation has an error, and reports whether an
// expectation of the transaction has failed. The other batches should then stay unwritten too, because they would fail the
// expectations of other writers for nothing. The caller holds the gate.
func (p *Producer) refuseWrongExpectations(ctx context.Context, accumulators []*accumulator) bool {
	if !p.hasExpectations.Load() {
		return false
	}
	for _, l := range accumulators {
		if !l.mu.TryLock() { // Its append checks the expectation.
			continue
		}
		if err := l.wrongExpectation(ctx); err != nil {
			_ = l.lose(err) // Commit, Flush and Ack.Wait return it.
		}
		l.mu.Unlock()
	}
	return p.conflict.Load() != nil
}

// wrongExpectation returns the error with which the log would now refuse the open batch for its expectation, or nil. The
// log decides that too, but only after the partition has joined the transaction. The abort would then append a marker,
// which fails the expectation of the next writer, whose abort fails that of a third. The caller holds mu.
func (l *accumulator) wrongExpectation(ctx context.Context) error {
	if l.expect == 0 || l.open == nil {
		return nil
	}
	at, err := l.log()
	if err != nil {
		return nil
	}
	wrong := hook.Log(at).Unmet(l.expect)
	p := l.producer
	// The append returns these errors instead, because reading the partition again would not help.
	if wrong == nil || at.Failed() != nil || p.store.leads() != nil || p.coordinator.Verify(ctx, l.identity, nil) != nil {
		return nil
	}
	p.conflict.Store(&conflict{l.TopicPartition, wrong.End})
	return wrong
}

// conflict is the actual end of a partition, after an expectation of a transaction failed.
type conflict struct {
	TopicPartition
	end int64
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
		// The log is shorter if its topic was created again, or if Reopen has dropped records.
		end := min(c.end, l.Frontiers().LogEnd)
		_ = l.Wait(ctx, log.FrontierLastStable, end) // the next Send returns the error of a failed partition
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	p.conflict.Store(nil)
	return nil
}
