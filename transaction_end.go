package oncelog

import (
	"context"
	"errors"
	"fmt"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/txn"
)

// Commit sends the remaining records and commits. When it returns without error, everything
// that was sent is visible, and has the strongest durability level of the store, of any of its
// topics, and of the producer.
//
// Errors, by class (ClassOf):
//
// Retriable, and the error of ctx: nothing is decided. Try again or abort.
//
// Abortable: a record of the transaction was lost, the lock of a delivery has expired, or a mirrored batch
// or marker has the producer's id. Abort.
//
// ErrOutcomeUnknown: the transaction may be committed. Call Commit again, or Begin, to find
// out, unless the error is also fatal: then the outcome stays unknown.
//
// Fatal: with txn.ErrProducerFenced a newer producer has the id, or the transaction exceeded
// its timeout and was aborted; ErrTxnEnded.
//
// A prepared transaction cannot be aborted after Commit was called, so never send its records again.
// If ctx ends before the decision, Commit goes on for a second. After ErrOutcomeUnknown call Commit again,
// or Begin. After a fatal error, Resolve of the next producer commits it. ErrDiverged means that
// damage has taken some of its records.
func (t *Txn) Commit(ctx context.Context) error {
	if t.requestEnd(txnCommitting) {
		return t.commitPrepared(ctx)
	}
	return t.commit(ctx)
}

func (t *Txn) commit(ctx context.Context) error {
	p := t.producer
	if err := p.lock(ctx); err != nil {
		if t.decided.Load() {
			return outcomeUnknown(err)
		}
		return err
	}
	defer p.gate.Unlock()
	if t.followRequest(); t.state == txnCommitting {
		if err := p.usable(nil); err != nil {
			return outcomeUnknown(err)
		}
	} else if err := t.sendRest(ctx); err != nil {
		return err
	}
	return t.end(ctx, true)
}

// sendRest appends the remaining records of an open transaction. It returns an error unless the logs
// then have everything that was sent in it.
func (t *Txn) sendRest(ctx context.Context) error {
	p := t.producer
	if err := p.usable(t); err != nil {
		return err
	}
	if err := ctx.Err(); err != nil { // the caller may have left its work half done for the same reason
		return err
	}
	listed := p.enlist(ctx, p.accepting.sortUnstaged()...)
	for _, l := range p.all() {
		if err := l.finishTransaction(ctx); err != nil {
			return err
		}
		t.lose(l.checkOngoing(ctx))
	}
	if err := t.stageAccepted(ctx, listed); err != nil { // last, because locks cannot expire from here on
		return err
	}
	if lost := t.lost.Load(); lost != nil {
		switch { // aborting is pointless in these cases
		case errors.Is(*lost, txn.ErrProducerFenced):
			return t.fail(ctx, *lost)
		case errors.Is(*lost, ErrFenced) && !p.idTaken.Load(): // a partition was the first to know
			return t.fail(ctx, fmt.Errorf("%w: %w", txn.ErrProducerFenced, *lost))
		}
		return fmt.Errorf("%w: %w", ErrAbortNeeded, *lost)
	}
	return t.missing()
}

// Abort aborts the transaction: its records are never shown at ReadCommitted, its offsets are not
// committed, and its deliveries are released. Even after an error of Abort it cannot be committed any more: call Abort
// again, or Begin. Errors: those of Commit; ErrOutcomeUnknown during or after a Commit whose outcome is
// unknown: call Commit again.
func (t *Txn) Abort(ctx context.Context) error {
	t.noteStop(ctx)
	if t.requestEnd(txnAborting) {
		return t.patiently(ctx, t.abortUnlessPrepared)
	}
	return t.abortUnlessPrepared(ctx)
}

// abortUnlessPrepared does the same as Abort, but leaves a prepared transaction without a request to Resolve.
func (t *Txn) abortUnlessPrepared(ctx context.Context) error {
	if err := t.producer.lock(ctx); err != nil {
		t.lose(ErrAborted)
		t.left.Store(true)
		if t.decided.Load() {
			return outcomeUnknown(err)
		}
		return err
	}
	defer t.producer.gate.Unlock()
	if t.followRequest(); t.state == txnPrepared {
		t.left.Store(true)
		return errLeftPrepared
	}
	return t.abortOpen(ctx)
}

// abortOpen aborts the transaction if that is still possible.
func (t *Txn) abortOpen(ctx context.Context) error {
	p := t.producer
	switch t.state {
	case txnCommitting:
		return fmt.Errorf("%w: it may be committed; Commit again", ErrOutcomeUnknown)
	case txnAborting, txnPreparing:
		if err := p.usable(nil); err != nil {
			return err
		}
	default:
		if err := p.usable(t); err != nil {
			return err
		}
	}
	return t.abort(ctx)
}

func (t *Txn) abort(ctx context.Context) error {
	t.state = txnAborting // unsent records are dropped, so it cannot be committed any more
	for _, l := range t.producer.all() {
		l.abortIfTakenOver(ctx)
		l.drop()
	}
	t.giveBackIfStopped(ctx)
	return t.end(ctx, false)
}

// end makes the coordinator end the transaction, if it knows it.
func (t *Txn) end(ctx context.Context, commit bool) error {
	p := t.producer
	if !p.touched.Load() {
		t.committed.Store(commit)
		t.done(ctx)
		return nil
	}
	before := t.decided.Swap(true)
	next, err := t.endOnCoordinator(ctx, commit)
	if err == nil {
		p.identity = next
		t.committed.Store(commit)
		t.done(ctx)
		return nil
	}
	if errors.Is(err, txn.ErrInvalidState) { // it was ended by another request, so it was not committed here
		before = false
		err = fmt.Errorf("%w: the transaction was aborted, after its timeout or for a newer producer: %w", txn.ErrProducerFenced, err)
	}
	if !before && !errors.Is(err, ErrOutcomeUnknown) {
		t.decided.Store(false)
	}
	if txn.ClassOf(err) == txn.ClassFatal {
		err = t.fail(ctx, err)
	}
	if commit && t.decided.Load() { // whatever failed now, an earlier request may have committed it
		t.state = txnCommitting
		err = outcomeUnknown(err)
	}
	return err
}

// endOnCoordinator calls the coordinator's End. If another operation for the id is in progress, it waits for
// that and tries again. A producer that is being closed does not wait for partitions that are
// not available.
func (t *Txn) endOnCoordinator(ctx context.Context, commit bool) (batch.Producer, error) {
	p := t.producer
	o := txn.EndOptions{Commit: commit, TV2: true, Async: p.closed, Durability: p.o.Durability, Prepared: t.prepared}
	for {
		next, err := p.store.Transactions().End(ctx, p.o.TransactionalID, p.identity, o)
		if !errors.Is(err, txn.ErrConcurrent) {
			return next, err
		}
		if err := p.store.Transactions().Settle(ctx, p.o.TransactionalID); err != nil {
			return next, err
		}
	}
}

// outcomeUnknown adds ErrOutcomeUnknown to an error that leaves the outcome of the transaction open.
func outcomeUnknown(err error) error {
	if errors.Is(err, ErrOutcomeUnknown) {
		return err
	}
	return fmt.Errorf("%w: the transaction may be committed: %w", ErrOutcomeUnknown, err)
}

// fail ends the transaction, and makes the producer unusable after a fatal error.
func (t *Txn) fail(ctx context.Context, err error) error {
	t.done(ctx)
	return t.producer.fail(err)
}

// done ends the transaction and clears its state.
func (t *Txn) done(ctx context.Context) {
	t.state = txnDone
	t.endDeliveries(ctx)
	outdated := false
	for _, l := range t.producer.all() {
		l.drop()
		outdated = outdated || l.tenure.Load().Ending() != nil
	}
	t.producer.losses.endTransaction()
	if outdated {
		t.producer.followPartitions()
	}
}
