package oncelog

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog/txn"
)

// Txn is one transaction of a producer. The records sent in it, to any partitions, its offsets and
// its acknowledgements for queues take effect together, or never. It is safe for concurrent use.
//
// Its records are in the logs before it is committed, where readers at ReadUncommitted see
// them. Always end a transaction, because readers at ReadCommitted wait for its end.
type Txn struct {
	producer *Producer
	state    txnState              // guarded by the producer's gate
	prepared bool                  // guarded by the gate; the coordinator may have prepared it
	lost     atomic.Pointer[error] // why it can only be aborted, or nil
	decided  atomic.Bool           // the coordinator may have decided the outcome, and will complete it
	left     atomic.Bool           // Abort could not wait for the gate, so the next Begin aborts it; or it was left prepared

	stopped   atomic.Bool // a clean stop aborts it, so its deliveries do not count
	committed atomic.Bool // a commit has succeeded

	// request is txnPrepared from a successful Prepare on, and then txnCommitting or txnAborting from the
	// first Commit or Abort on, even if that call could not wait for the gate.
	request atomic.Uint32

	mu   sync.Mutex           // guards owed
	owed map[owedOffset]error // offsets that should be in the transaction and are not yet, and why
}

// owedOffset is the committed offset of a group in a partition.
type owedOffset struct {
	group string
	TopicPartition
}

type txnState uint8

const (
	txnOpen       txnState = iota
	txnPreparing           // the result of Prepare is unknown; only Prepare and an abort are possible
	txnPrepared            // Prepare has returned its id, so only the program knows the outcome
	txnCommitting          // a commit was requested that may have been decided; its result is unknown
	txnAborting            // an abort was requested; its result is unknown, and only an abort is possible
	txnDone
)

// abortPatience is how long Transact waits for an abort, even after its context has ended. If
// it takes longer, the next Begin waits for it.
const abortPatience = time.Second

// Begin begins a transaction. Nothing is written until something is sent.
//
// If the result of Commit or Abort of the last transaction is unknown, Begin repeats that
// request first and waits for it. If Begin returns no error, the last transaction has ended as
// requested.
//
// If an expectation of the last transaction failed, Begin waits until the records in the way
// can be read at ReadCommitted; see Txn.Expect.
//
// Errors: ErrNotTransactional, ErrTxnOpen, ErrUnresolved; those of Commit or Abort if the last transaction
// cannot end now; that of ctx; ErrClosed; txn.ErrProducerFenced.
func (p *Producer) Begin(ctx context.Context) (*Txn, error) {
	if !p.transactional() {
		return nil, ErrNotTransactional
	}
	if err := ctx.Err(); err != nil { // a program that works until ctx ends might never notice otherwise
		return nil, err
	}
	if err := p.lock(ctx); err != nil {
		return nil, err
	}
	defer p.gate.Unlock()
	if err := p.usable(nil); err != nil {
		return nil, err
	}
	if p.o.TwoPhase && !p.twoPhase.resolved {
		return nil, ErrUnresolved
	}
	if err := p.endLast(ctx); err != nil {
		return nil, err
	}
	if err := p.awaitConflict(ctx); err != nil {
		return nil, err
	}
	if err := p.revive(ctx); err != nil {
		return nil, err
	}
	p.txn, p.twoPhase.consumed = &Txn{producer: p}, p.twoPhase.consumed[:0]
	p.touched.Store(false)
	return p.txn, nil
}

// endLast returns nil once the last transaction has ended, and ErrUnresolved if that was left prepared.
func (p *Producer) endLast(ctx context.Context) error {
	t := p.txn
	if t == nil {
		return nil
	}
	switch t.followRequest(); {
	case (t.state == txnOpen || t.state == txnPreparing || t.state == txnPrepared) && !t.left.Load():
		return ErrTxnOpen
	case t.state == txnPrepared:
		return ErrUnresolved
	}
	if err := t.endAsRequested(ctx); err != nil {
		return fmt.Errorf("end the last transaction: %w", err)
	}
	return nil
}

// endAsRequested repeats the Commit or Abort that has not completed, if there is one.
func (t *Txn) endAsRequested(ctx context.Context) error {
	switch t.state {
	case txnDone:
		return nil
	case txnOpen, txnPreparing:
		return t.abort(ctx)
	}
	return t.end(ctx, t.state == txnCommitting)
}

// revive gets a new identity if the transactional id was unused for so long that the
// coordinator removed it. If another producer has the id by then, this one is fenced.
// It also replaces a producer id that a mirrored batch has taken.
func (p *Producer) revive(ctx context.Context) error {
	c := p.store.Transactions()
	err := c.Verify(ctx, p.o.TransactionalID, p.identity, nil)
	taken := err == nil && p.idTaken.Load()
	if !taken && !errors.Is(err, txn.ErrInvalidIDMapping) {
		return nil // the transaction will return any other error, if it persists
	}
	identity, err := c.InitProducerID(ctx, p.o.TransactionalID, txn.InitOptions{Timeout: p.o.TransactionTimeout, Expected: &p.identity, Wait: true, TwoPhase: p.o.TwoPhase})
	switch {
	case err == nil:
		p.identity = identity
		p.idTaken.Store(false)
	case txn.ClassOf(err) == txn.ClassFatal:
		return p.fail(err)
	}
	return err
}

// Transact runs f in a transaction, and commits it if f returns no error, or otherwise aborts
// it. It returns the error of f, or of the commit. An abort does not end with ctx, but Transact
// waits at most a second for it: the next transaction begins after it.
//
// If f has committed the transaction itself, Transact only returns the result of f. If f has aborted it and
// returns nil, the error is ErrTxnEnded.
//
// If ctx has ended when f returns, Transact aborts and returns the error of ctx, unless f has prepared the transaction.
//
// If f fails after it has prepared the transaction, the database may have committed, so Transact does
// not abort. Its error then also wraps ErrPrepared, and Resolve must end the transaction.
func (p *Producer) Transact(ctx context.Context, f func(context.Context, *Txn) error) error {
	t, err := p.Begin(ctx)
	if err != nil {
		return err
	}
	ended := false
	defer func() { // f may panic, and a commit may fail without ending the transaction
		if !ended {
			_ = t.leave(ctx)
		}
	}()
	if err := f(ctx, t); err != nil {
		ended = true
		if e := t.leave(ctx); e == errLeftPrepared || e != nil && ClassOf(e) == ClassFatal && ClassOf(err) != ClassFatal && !errors.Is(e, ErrTxnEnded) {
			err = errors.Join(err, e)
		}
		return err
	}
	if !t.committed.Load() {
		err = t.Commit(ctx)
	}
	ended = err == nil
	return err
}

// leave aborts, but waits at most abortPatience. The next Begin waits for the rest. A prepared
// transaction stays as it is.
func (t *Txn) leave(ctx context.Context) error {
	t.noteStop(ctx)
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), abortPatience)
	defer cancel()
	return t.abortUnlessPrepared(ctx)
}

// Send does the same as Producer.Send in the transaction. Additional errors: ErrTxnEnded,
// ErrPrepared.
//
// If the topic refuses the record, for example because it is too large, the error also wraps ErrAbortNeeded, and
// the transaction cannot be committed. Neither can it after a record was lost later, or after an error of Accept or
// SendOffsets. After any other error of Send, it can still be committed without that record. So send the record
// again, or abort. As in Kafka, deleting a topic removes the transaction's records there, and does not prevent its commit.
func (t *Txn) Send(ctx context.Context, topic string, m Message) (Ack, error) {
	return t.producer.send(ctx, t, topic, nil, &m)
}

// SendTo sends a record to a given partition.
func (t *Txn) SendTo(ctx context.Context, tp TopicPartition, m Message) (Ack, error) {
	return t.producer.send(ctx, t, "", &tp, &m)
}

// SendOffsets adds offsets of a consumer group to the transaction: they are committed with it.
// The offset of a partition is that of the next record to read, as returned by Reader.Position.
//
// Errors: ErrTxnEnded, ErrPrepared; those of Groups.CommitTransactional. After a retriable error call it
// again, or abort: without the offsets the transaction cannot be committed.
func (t *Txn) SendOffsets(ctx context.Context, group string, offsets ...OffsetCommit) error {
	err := t.producer.markIfStopped(t.sendOffsets(ctx, group, offsets))
	t.mu.Lock()
	defer t.mu.Unlock()
	if ClassOf(err) != ClassRetriable {
		t.lose(err)
	}
	if err != nil && t.owed == nil {
		t.owed = map[owedOffset]error{}
	}
	for i := range offsets {
		if o := (owedOffset{group, offsets[i].Partition}); err != nil {
			t.owed[o] = err
		} else {
			delete(t.owed, o)
		}
	}
	return err
}

func (t *Txn) sendOffsets(ctx context.Context, group string, offsets []OffsetCommit) error {
	p := t.producer
	if err := p.rlock(ctx); err != nil {
		return err
	}
	defer p.gate.RUnlock()
	if err := p.usable(t); err != nil {
		return err
	}
	p.touched.Store(true)
	if p.o.TwoPhase {
		p.consume(offsets)
	}
	return p.store.groups.CommitTransactional(ctx, TransactionalCommit{
		Group: group, TransactionalID: p.o.TransactionalID, Producer: p.identity, Offsets: offsets, NoWait: true,
	})
}

// missing returns an error if the transaction lacks offsets that should be in it.
func (t *Txn) missing() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	for o, err := range t.owed {
		return fmt.Errorf("%w, or send the offset of group %q in %s again: %w", ErrAbortNeeded, o.group, o.TopicPartition, err)
	}
	return nil
}

// lose records the first error after which the transaction is incomplete.
func (t *Txn) lose(err error) {
	if err != nil {
		lost := err // a new variable, so that nothing is allocated without an error
		t.lost.CompareAndSwap(nil, &lost)
	}
}

// enlist adds all partitions with a first batch to the transaction, and some others, with one record
// instead of one for each. It reports whether it did. Otherwise the appends add them, or return the error.
func (p *Producer) enlist(ctx context.Context, others ...TopicPartition) bool {
	if !p.transactional() || !p.enlisting.TryLock() { // another goroutine is adding them
		return false
	}
	defer p.enlisting.Unlock()
	defer func() { clear(p.joined) }() // It must not keep the accumulators of deleted topics.
	p.joining, p.joined = append(p.joining[:0], others...), p.joined[:0]
	for _, l := range p.all() {
		if l.joins() {
			p.joining, p.joined = append(p.joining, l.TopicPartition), append(p.joined, l)
		}
	}
	if len(p.joining) <= 1 {
		return false
	}
	p.touched.Store(true)
	if p.store.Transactions().Enlist(ctx, p.o.TransactionalID, p.identity, p.joining) != nil {
		return false
	}
	for _, l := range p.joined {
		l.list()
	}
	return true
}
