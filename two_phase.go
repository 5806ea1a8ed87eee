package oncelog

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/oncelog/oncelog/txn"
)

// PreparedID identifies a prepared transaction. It is a text of 32 hexadecimal digits that never
// repeats, and "" means none.
type PreparedID = txn.PreparedID

// twoPhase is the state of a producer with ProducerOptions.TwoPhase.
type twoPhase struct {
	// Guarded by the producer's gate.
	resolved bool       // no transaction is left that only Resolve can end
	prepared PreparedID // of the last transaction, if its state is txnPrepared

	// consumed has the partitions whose offsets or deliveries are in the last transaction, sorted. It is guarded by the
	// gate if that is locked for writing, and otherwise by Producer.mu.
	consumed []TopicPartition
}

// Prepare is the first phase of a two-phase commit. It sends the remaining records, makes the
// transaction durable at DurabilityFsync, and returns its id. Store the id in the database, in the same
// database transaction as the change. Then call Commit if the database has committed, and Abort if it
// has not. If the program stops before that, Resolve of the next producer does it.
//
// A prepared transaction has no timeout, and neither Close nor a crash aborts it. Until it ends, it holds
// back all readers at ReadCommitted of its partitions. Sending in it returns ErrPrepared. Calling Prepare
// again returns the same id.
//
// After an error no id exists that the database could have, so Abort is always right. Errors:
// ErrNotTwoPhase, and those of Commit. After ErrOutcomeUnknown, call Prepare again or Abort.
//
// Store the id of every prepared transaction that you commit. A transaction that does not involve the database
// needs no Prepare. If the context of Commit or Abort ends before the decision of a prepared transaction, the
// call continues for up to a second. If that is not enough, the next Begin or Close finishes it.
//
// A new producer fences the old one in the log, but not in the database. An old instance could therefore commit
// its id after Resolve has aborted the transaction. Package sqltx prevents that for PostgreSQL and SQLite. With
// any other database that has durable transactions and row locks, take the same steps yourself:
//  1. At startup, create a producer with TwoPhase. In one SQL transaction, make this instance the owner of a
//     row and read the id in that row. Commit, and call Producer.Resolve with the id. An empty id aborts the
//     prepared transaction, so treat an empty row as the wrong database if Coordinator.Describe reports a
//     LastCommitted.
//  2. For each change, call Prepare. Store its id in the row only if this instance is still the owner, in the
//     SQL transaction of the change. Commit that, and then call Commit.
//  3. If the SQL commit returns an error, lock the row and read it. Call Commit if it has the new id, and Abort
//     if it has the previous id. A read without the lock can miss a commit that is still in flight.
func (t *Txn) Prepare(ctx context.Context) (PreparedID, error) {
	p := t.producer
	if !p.o.TwoPhase {
		return "", ErrNotTwoPhase
	}
	if err := p.lock(ctx); err != nil {
		return "", err
	}
	defer p.gate.Unlock()
	if err := p.usable(nil); err != nil {
		return "", err
	}
	switch t.followRequest(); {
	case t.state == txnPrepared:
		return p.twoPhase.prepared, nil
	case t.state != txnPreparing:
		if err := t.sendRest(ctx); err != nil {
			return "", err
		}
	}
	id, err := p.store.Transactions().Prepare(ctx, p.o.TransactionalID, p.identity, txn.PrepareOptions{Consumed: p.twoPhase.consumed})
	switch {
	case err == nil:
		t.state, p.twoPhase.prepared = txnPrepared, id
		t.request.Store(uint32(txnPrepared))
	case errors.Is(err, ErrOutcomeUnknown):
		t.state = txnPreparing
	case txn.ClassOf(err) == txn.ClassFatal:
		return "", t.fail(ctx, err)
	default:
		return "", err
	}
	t.prepared = true
	p.touched.Store(true)
	return id, err
}

// Resolve ends the transaction that the previous producer of the transactional id has left prepared.
// A producer with TwoPhase must call it before its first Begin. stored is the id that the database has
// committed last, or "" if it has none. Read it after NewProducer, and make sure that the previous
// producer can no longer change it; package sqltx does both.
//
// Resolve commits the prepared transaction if it has this id, and aborts it if stored is the id of the
// last committed one, or "". If there is no prepared transaction, it only checks the id. When it returns,
// the outcome is durable and visible. It is safe to repeat.
//
// Resolve also ends a prepared transaction that Transact has left.
//
// Errors: ErrDiverged if the transaction that the database names was aborted, is unknown or has lost
// records; nothing has changed then, and the text says how to continue. ErrNotTwoPhase, ErrTxnOpen,
// txn.ErrProducerFenced, ErrClosed. After a retriable error or ErrOutcomeUnknown, call it again.
func (p *Producer) Resolve(ctx context.Context, stored PreparedID) error {
	if !p.o.TwoPhase {
		return ErrNotTwoPhase
	}
	if err := p.lock(ctx); err != nil {
		return err
	}
	defer p.gate.Unlock()
	if err := p.usable(nil); err != nil {
		return err
	}
	err := p.endLast(ctx)
	left := err == ErrUnresolved
	if err != nil && !left {
		return err
	}
	if err := p.revive(ctx); err != nil {
		return err
	}
	next, err := p.store.Transactions().Resolve(ctx, p.o.TransactionalID, p.identity, stored)
	if left && !errors.Is(err, ErrDiverged) { // it may be decided, so only Resolve can continue
		p.txn.done(ctx)
		p.twoPhase.resolved = false
	}
	switch {
	case errors.Is(err, txn.ErrProducerFenced):
		return p.fail(err)
	case err != nil:
		return fmt.Errorf("resolve %q: %w", p.o.TransactionalID, err)
	}
	p.identity, p.twoPhase.resolved = next, true
	return nil
}

// requestEnd records that the program wants a prepared transaction committed or aborted, unless it has
// asked for the opposite before. It reports whether the transaction is prepared and will end in this way.
func (t *Txn) requestEnd(state txnState) bool {
	request := txnState(t.request.Load())
	return request == state || request == txnPrepared && t.request.CompareAndSwap(uint32(txnPrepared), uint32(state))
}

// followRequest gives a prepared transaction the state that requestEnd has recorded. The caller holds the gate.
func (t *Txn) followRequest() {
	if t.state == txnPrepared {
		t.state = txnState(t.request.Load())
	}
}

// commitPrepared is Commit for a prepared transaction. That is committed in the end even after an error, so
// the error must not invite the caller to repeat its change.
func (t *Txn) commitPrepared(ctx context.Context) error {
	err := t.patiently(ctx, t.commit)
	if ClassOf(err) == ClassRetriable {
		return outcomeUnknown(err)
	}
	return err
}

// patiently ends a prepared transaction. If ctx ends before the decision, it tries again for abortPatience.
// Such a transaction has no timeout, so a canceled request would otherwise hold back readers until the next
// one begins. The coordinator completes a decided one by itself.
func (t *Txn) patiently(ctx context.Context, end func(context.Context) error) error {
	err := end(ctx)
	if ctx.Err() == nil || !errors.Is(err, ctx.Err()) || t.decided.Load() {
		return err
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), abortPatience)
	defer cancel()
	return end(ctx)
}

// consume records the partitions of offsets that are sent in the transaction.
func (p *Producer) consume(offsets []OffsetCommit) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for i := range offsets {
		if at, found := slices.BinarySearchFunc(p.twoPhase.consumed, offsets[i].Partition, TopicPartition.Compare); !found {
			p.twoPhase.consumed = slices.Insert(p.twoPhase.consumed, at, offsets[i].Partition)
		}
	}
}

// Errors for calls that a prepared transaction does not allow.
var (
	errSendPrepared  = fmt.Errorf("%w: nothing can be sent in it; commit or abort it", ErrPrepared)
	errMaybePrepared = fmt.Errorf("%w, or may be: Prepare has failed; call it again, or abort", ErrPrepared)
	errLeftPrepared  = fmt.Errorf("%w, and stays so because the database may have committed it: call Resolve with the id that the database has", ErrPrepared)
)
