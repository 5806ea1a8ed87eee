package oncelog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/share"
)

// Delivery is a record that a queue has locked for a worker. Its key, value and headers belong to the worker.
type Delivery struct {
	Record
	// Count is 1 for the first delivery of the record to the group, 2 for the second, and so on. A delivery
	// that a crash ends is counted, and one that a clean stop ends is not; see Queue.
	Count int

	queue  *Queue
	share  *share.Partition
	held   share.Held
	pool   poolJob
	answer atomic.Pointer[answer] // nil until a method of the queue has ended the lock
}

// ErrLockExpired: the worker no longer holds the lock of a delivery. The lock has timed out, the record was
// acknowledged or deleted, or the queue was closed. Another worker may have the record, so drop it. Abortable.
var ErrLockExpired = errors.New("oncelog: the lock of the record has expired")

// Accept marks records as processed, so that they are never delivered to the group again. When Accept returns, the
// acknowledgement has the strongest durability level of the store and its topics. All the records share one flush.
//
// An error concerns only the records that it names: ErrLockExpired; ErrOutcomeUnknown, after which
// the same call can be repeated; ErrInvalidOptions for a delivery that is not from this queue; ErrClosed;
// ErrNotLeader; those of Append.
func (q *Queue) Accept(ctx context.Context, deliveries ...*Delivery) error {
	return q.acknowledge(ctx, share.Accept, 0, deliveries)
}

// Release gives records back, so that they are delivered again at once. A record that has reached the delivery
// limit is rejected instead. Durability and errors are those of Accept.
func (q *Queue) Release(ctx context.Context, deliveries ...*Delivery) error {
	return q.acknowledge(ctx, share.Release, 0, deliveries)
}

// ReleaseAfter is Release, but the records are not delivered again until a delay has passed. They occupy no worker
// meanwhile, and later records pass them. The end of the delay is stored as a time of the wall clock, so it also holds
// after a restart or a change of leader. A delay of 0 or less releases the records at once. For a delay that obviously
// lacks its unit, such as 30, ReleaseAfter returns ErrInvalidOptions.
//
// An abort releases the records of Txn.Accept at once, so call ReleaseAfter before the abort, or call Txn.Accept
// only when the work has succeeded.
func (q *Queue) ReleaseAfter(ctx context.Context, delay time.Duration, deliveries ...*Delivery) error {
	if err := q.delays.Check("the delay of ReleaseAfter", delay); err != nil {
		return q.explain(invalidOption(err))
	}
	return q.acknowledge(ctx, share.Release, delay, deliveries)
}

// Reject gives up records that cannot be processed. They are never delivered to the group again, and are copied
// to the dead-letter topic in the background. Durability and errors are those of Accept.
func (q *Queue) Reject(ctx context.Context, deliveries ...*Delivery) error {
	return q.acknowledge(ctx, share.Reject, 0, deliveries)
}

// Renew restarts the lock timeout of records, for work that takes long. Errors are those of Accept.
func (q *Queue) Renew(ctx context.Context, deliveries ...*Delivery) error {
	return q.acknowledge(ctx, share.Renew, 0, deliveries)
}

// Accept accepts records of queues if the transaction commits, in the same flush as the records that it sends. If it
// aborts, the records are released. Call Accept first in a transaction, so that an abort releases the records without
// waiting for their lock timeout. The delivery does not count if the abort is part of a clean stop: the context of
// Transact or Abort was cancelled, or the producer is closed. The delivery does count if the context's deadline has
// passed.
//
// The locks keep running until Commit or Prepare, so renew them during long work. If one has expired by then,
// these return an ErrAbortNeeded that wraps ErrLockExpired. Otherwise the locks last until the transaction
// has ended, even across a restart if it is prepared.
//
// Errors: ErrTxnEnded; ErrPrepared; ErrInvalidOptions for a delivery that is not from a queue of the
// producer's store. After an error, an ongoing transaction can only be aborted.
func (t *Txn) Accept(ctx context.Context, deliveries ...*Delivery) error {
	err := t.producer.explainFencing(t.explainTimeout(t.accept(ctx, deliveries)))
	t.lose(err)
	return err
}

// answer is the acknowledgement that has ended a lock.
type answer struct {
	kind   share.AckType
	ticket share.Ticket
}

// kindGiveBack is the kind of answer that ends a delivery without counting it. Kafka has none.
const kindGiveBack share.AckType = -1

// giveBack is Release for a clean stop: the deliveries do not count.
func (q *Queue) giveBack(ctx context.Context, deliveries ...*Delivery) error {
	return q.acknowledge(ctx, kindGiveBack, 0, deliveries)
}

// begin returns when workers may get deliveries. It may wait for a flush, so the caller must not hold the turn.
// The locks do not expire meanwhile, or a stalled disk would use up the deliveries of records that never ran.
// After an error the records are available again.
func (q *Queue) begin(ctx context.Context, deliveries ...*Delivery) error {
	if !slices.ContainsFunc(deliveries, func(d *Delivery) bool { return d.share.BeginWaits(d.held.Offset, d.Count) }) {
		return nil
	}
	for _, d := range deliveries {
		d.share.PauseLock(d.held)
	}
	for _, d := range deliveries {
		if err := d.share.Begin(ctx, d.held.Offset, d.Count); err != nil {
			for _, d := range deliveries {
				_ = d.publish(ctx, kindGiveBack, 0) // if this fails, the lock is gone
			}
			return q.explain(cmp.Or(ctx.Err(), err))
		}
	}
	for _, d := range deliveries {
		d.share.RestartLock(d.held)
	}
	return nil
}

// acknowledge publishes an acknowledgement for each delivery, and then waits for all of them.
func (q *Queue) acknowledge(ctx context.Context, kind share.AckType, delay time.Duration, deliveries []*Delivery) error {
	if q.closing.Err() != nil {
		return q.explain(ErrClosed)
	}
	for _, d := range deliveries {
		if d == nil || d.queue != q {
			return q.explain(fmt.Errorf("%w: a delivery is not from this queue; nothing was acknowledged", ErrInvalidOptions))
		}
	}
	var errs []error
	for _, d := range deliveries {
		if err := d.publish(ctx, kind, delay); err != nil {
			errs = append(errs, d.explain(err))
		}
	}
	for _, d := range deliveries {
		if a := d.answer.Load(); a != nil && a.kind == kind {
			if err := a.ticket.Await(ctx); err != nil {
				errs = append(errs, d.explain(err))
			}
		}
	}
	return q.explain(errors.Join(errs...))
}

// publish acknowledges the delivery without waiting for the disk, unless an earlier call has done the same.
func (d *Delivery) publish(ctx context.Context, kind share.AckType, delay time.Duration) (err error) {
	if a := d.answer.Load(); a != nil && a.kind == kind {
		return nil
	}
	var ticket share.Ticket
	switch {
	case kind == kindGiveBack && delay > 0:
		ticket, err = d.share.Postpone(ctx, d.held, delay)
	case kind == kindGiveBack:
		ticket, err = d.share.GiveBack(ctx, d.held)
	case delay > 0:
		ticket, err = d.share.ReleaseAfter(ctx, d.held, delay)
	default:
		ack := share.Ack{First: d.held.Offset, Last: d.held.Offset, Types: []share.AckType{kind}}
		ticket, err = d.share.Acknowledge(ctx, d.held.Owner, []share.Ack{ack})
	}
	if err == nil && kind != share.Renew {
		d.answer.Store(&answer{kind, ticket})
	}
	return err
}

// explain adds the record's position to an error.
func (d *Delivery) explain(err error) error {
	return fmt.Errorf("offset %d of %s: %w", d.held.Offset, d.TopicPartition, lockError(err))
}

// lockError returns ErrLockExpired for the errors of package share which mean that a lock is gone.
func lockError(err error) error {
	if errors.Is(err, share.ErrRecordState) || errors.Is(err, share.ErrStale) {
		return fmt.Errorf("%w: %w", ErrLockExpired, err)
	}
	return err
}

// accepting has the deliveries that a producer's last transaction accepts. It is guarded by the gate if that
// is locked for writing, and otherwise by Producer.mu.
type accepting struct {
	deliveries []*Delivery
	staged     int // how many of them, from the first on, are in the log of the share groups' state

	// These are kept to reuse their memory.
	states []TopicPartition
	held   []share.Held
}

func (t *Txn) accept(ctx context.Context, deliveries []*Delivery) error {
	p := t.producer
	for _, d := range deliveries {
		if d == nil || d.queue == nil || d.queue.store != p.store {
			return fmt.Errorf("%w: a delivery is not from a queue of the producer's store", ErrInvalidOptions)
		}
		if err := d.pool.moveTo(ctx, t); err != nil {
			return err
		}
	}
	if err := p.rlock(ctx); err != nil {
		return err
	}
	defer p.gate.RUnlock()
	if err := p.usable(t); err != nil {
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.accepting.deliveries = append(p.accepting.deliveries, deliveries...)
	return nil
}

// sortUnstaged orders the deliveries that are not staged by queue, partition and offset, and removes repeated
// ones. It returns the partitions of the state topic to which they will be written.
func (a *accepting) sortUnstaged() []TopicPartition {
	staged, rest := a.deliveries[:a.staged], a.deliveries[a.staged:]
	if len(rest) == 0 {
		return nil
	}
	slices.SortFunc(rest, func(x, y *Delivery) int {
		return cmp.Or(cmp.Compare(x.queue.options.Group, y.queue.options.Group), x.TopicPartition.Compare(y.TopicPartition),
			cmp.Compare(x.held.Offset, y.held.Offset), cmp.Compare(x.held.Owner.Serial, y.held.Owner.Serial))
	})
	rest = slices.DeleteFunc(slices.Compact(rest), func(d *Delivery) bool { return slices.Contains(staged, d) })
	a.deliveries, a.states = a.deliveries[:a.staged+len(rest)], a.states[:0]
	for _, d := range rest {
		if state, _ := d.share.StateLog(); !slices.Contains(a.states, state) {
			a.states = append(a.states, state)
		}
	}
	return a.states
}

// stageAccepted checks and pins the locks of the transaction's deliveries, and appends their acknowledgements.
// listed is set if the transaction already has the partitions that sortUnstaged has returned. It returns only
// errors after which it can be called again, and records any other as a loss.
func (t *Txn) stageAccepted(ctx context.Context, listed bool) error {
	p := t.producer
	a := &p.accepting
	for a.staged < len(a.deliveries) && t.lost.Load() == nil {
		first := a.deliveries[a.staged]
		a.held = a.held[:0]
		for _, d := range a.deliveries[a.staged:] {
			if d.share != first.share {
				break
			}
			if err := d.pool.ended(); err != nil {
				t.lose(d.queue.explain(d.explain(fmt.Errorf("the job's attempt has ended: %w", err))))
				return nil
			}
			a.held = append(a.held, d.held)
		}
		p.touch()
		state, l := first.share.StateLog()
		guard, err := p.store.enlist(ctx, l, state, p.identity, batch.None, &AppendOptions{TransactionalID: p.o.TransactionalID, listed: listed, txn: t})
		if ClassOf(err) == ClassRetriable {
			return first.queue.explain(err)
		}
		if err == nil {
			err = first.share.Stage(ctx, p.identity, guard, a.held)
		}
		if err != nil {
			t.lose(first.queue.explain(fmt.Errorf("accept records of %s: %w", first.TopicPartition, lockError(err))))
			return nil
		}
		if p.o.TwoPhase {
			p.consume([]OffsetCommit{{Partition: first.TopicPartition}})
		}
		a.staged += len(a.held)
	}
	return nil
}

// noteStop records a clean stop if the context of an abort was cancelled. A deadline that has passed is a failure.
func (t *Txn) noteStop(ctx context.Context) {
	if errors.Is(ctx.Err(), context.Canceled) {
		t.stopped.Store(true)
	}
}

// giveBackIfStopped ends the deliveries of a transaction that a clean stop aborts, so that they do not count.
func (t *Txn) giveBackIfStopped(ctx context.Context) {
	if p := t.producer; !t.stopped.Load() && !p.closed || len(p.accepting.deliveries) == 0 || panicking() {
		return
	}
	for _, d := range t.producer.accepting.deliveries {
		if d.pool.tx == nil { // a pool knows whether it stops, and its handler may cancel a context after a failure
			_ = d.publish(ctx, kindGiveBack, 0) // if this fails, the lock is gone
		}
	}
}

// endDeliveries applies the outcome of a transaction that has ended to its deliveries. Those that were not staged
// cannot have been committed, and are released. For the others, the marker of the transaction decides.
// If the process may be about to end, it waits until the releases are durable.
func (t *Txn) endDeliveries(ctx context.Context) {
	a := &t.producer.accepting
	panicked := a.staged < len(a.deliveries) && a.deliveries[a.staged].pool.tx == nil && panicking() // a pool recovers
	if panicked {
		t.producer.store.shares.Panicked()
	}
	for i, d := range a.deliveries {
		if i >= a.staged {
			if d.pool.tx == nil && !t.keepForNextRun(d) { // otherwise the pool or Store.Transact releases it
				_ = d.publish(ctx, share.Release, 0) // if this fails, the lock is gone or will expire
			}
		} else if i == 0 || d.share != a.deliveries[i-1].share {
			d.share.Settle()
		}
	}
	for _, d := range a.deliveries {
		if answer := d.answer.Load(); answer != nil && panicked {
			_ = answer.ticket.Await(ctx) // if this fails, the next start finds a crash
		}
	}
	clear(a.deliveries)
	a.deliveries, a.staged = a.deliveries[:0], 0
}

// panicking reports whether the caller runs in a deferred call of a panic. A Close there is no clean stop, and a job
// that panics would never reach its delivery limit if it were taken for one. Unlike recover, this leaves the panic alone.
func panicking() bool {
	var callers [64]uintptr
	frames := runtime.CallersFrames(callers[:runtime.Callers(2, callers[:])])
	for more := true; more; {
		var f runtime.Frame
		if f, more = frames.Next(); f.Function == "runtime.gopanic" {
			return true
		}
	}
	return false
}
