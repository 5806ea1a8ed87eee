package queuesim

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/txn"
)

// newProducer starts a worker again. That ends the transaction of its last producer.
func (h *history) newProducer(w *worker) {
	h.tracef("%s starts", w.id)
	t := w.current
	if t != nil && t.prepared != "" {
		h.decide(t)
	}
	h.mayFail()
	p, err := h.store.NewProducer(h.ctx, oncelog.ProducerOptions{
		TransactionalID: w.id, TwoPhase: w.twoPhase, TransactionTimeout: transactionTimeout * time.Millisecond, Linger: time.Hour,
	})
	h.must("create a producer", err)
	h.producers = append(h.producers, p)
	if w.twoPhase {
		h.must("resolve", p.Resolve(h.ctx, w.stored))
	}
	w.producer, w.mayTimeOut = p, false
	switch {
	case t == nil:
	case t.prepared != "" && t.prepared == w.stored:
		h.conclude(t, committed)
	case t.prepared != "":
		h.conclude(t, aborted)
	default:
		h.commitFenced(t)
	}
	if t != nil { // the background work finds the marker
		h.work()
	}
}

// commitFenced lets the previous instance of a worker try to commit.
func (h *history) commitFenced(t *transaction) {
	if t.txn != nil {
		err := t.txn.Commit(h.ctx)
		if h.alive(); !errors.Is(err, txn.ErrProducerFenced) {
			h.fail("transaction %d of a fenced producer: %v, want ErrProducerFenced", t.serial, err)
		}
	}
	h.conclude(t, aborted)
}

// decide lets the database of a worker commit or roll back a prepared transaction, unless it has done so.
func (h *history) decide(t *transaction) {
	if w := t.worker; !w.deciding {
		if w.deciding = true; h.chance(0.7) {
			w.stored, t.asked = t.prepared, true
		}
	}
}

// advance takes the next step in the transaction of a worker.
func (h *history) advance(w *worker) {
	switch t := w.current; {
	case w.producer == nil:
		if t == nil || h.chance(0.3) { // a transaction from before the restart holds its records for a while
			h.newProducer(w)
		}
	case t == nil && !w.mayTimeOut && h.chance(0.3):
		h.runJob(w)
	case t == nil || t.prepared == "" && h.chance(0.15):
		h.process(w)
	case t.prepared != "":
		if h.chance(0.3) {
			h.endPrepared(t)
		}
	case h.chance(0.2):
		h.abort(t)
	case h.chance(0.1):
		h.cancel(t)
	default:
		h.commit(t)
	}
}

// process accepts a record in the transaction of a worker, and sends its output.
func (h *history) process(w *worker) {
	if len(w.locks) == 0 && !h.receive(w) {
		return
	}
	if w.current == nil {
		x, err := w.producer.Begin(h.ctx)
		h.must("begin", err)
		h.begin(w, x)
	}
	t, l := w.current, h.take(w)
	h.tracef("%s processes %v in transaction %d", w.id, l.record, t.serial)
	h.must("accept in a transaction", t.txn.Accept(h.ctx, l.delivery))
	if slices.Contains(t.locks, l) {
		return
	}
	t.locks = append(t.locks, l)
	h.must("send", h.sendOutput(t, l))
	if h.chance(0.3) {
		err := w.producer.Flush(h.ctx)
		if h.alive(); err != nil && !w.mayTimeOut {
			h.fail("flush: %v", err)
		}
	}
}

// begin adds a transaction of a worker to the model.
func (h *history) begin(w *worker, x *oncelog.Txn) *transaction {
	w.current, w.deciding = &transaction{serial: len(h.transactions), worker: w, txn: x, began: h.now}, false
	h.transactions = append(h.transactions, w.current)
	return w.current
}

// sendOutput sends the output for one lock of a transaction.
func (h *history) sendOutput(t *transaction, l *lock) error {
	_, err := t.txn.Send(h.ctx, output, oncelog.Message{Value: fmt.Appendf(nil, "%d/%d", t.serial, l.record.serial)})
	return err
}

// commit commits or prepares a transaction, which must succeed if and only if all its locks are valid.
func (h *history) commit(t *transaction) {
	if slices.ContainsFunc(t.locks, func(l *lock) bool { return !l.record.present }) { // the outcome is not specified
		h.abort(t)
		return
	}
	w, valid := t.worker, !slices.ContainsFunc(t.locks, func(l *lock) bool { return !h.valid(l) })
	for _, l := range t.locks {
		if h.valid(l) {
			l.pin = t
		}
	}
	var err error
	var prepared oncelog.PreparedID
	h.mayFail()
	if w.twoPhase && h.chance(0.8) {
		prepared, err = t.txn.Prepare(h.ctx)
	} else {
		t.asked = valid
		err = t.txn.Commit(h.ctx)
	}
	if h.tracef("%s commits or prepares transaction %d: %q, %v", w.id, t.serial, prepared, err); h.disk.Dead {
		h.count.InDoubt++
	}
	switch h.alive(); {
	case err == nil && !valid:
		h.fail("transaction %d commits its output although a lock has expired", t.serial)
	case err == nil && prepared != "":
		t.prepared = prepared
		h.count.Prepared++
	case err == nil:
		h.conclude(t, committed)
	case !valid && errors.Is(err, oncelog.ErrLockExpired) && oncelog.ClassOf(err) == oncelog.ClassAbortable:
		h.count.Refused++
		h.abort(t)
	default:
		h.fenced(t, err)
	}
}

// fenced ends a transaction whose call has failed, which only its timeout can excuse.
func (h *history) fenced(t *transaction, err error) {
	if w := t.worker; !w.mayTimeOut || !errors.Is(err, txn.ErrProducerFenced) {
		h.fail("transaction %d: %v", t.serial, err)
	}
	t.worker.producer = nil
	h.conclude(t, aborted)
}

func (h *history) abort(t *transaction) {
	for _, l := range t.locks { // the abort may count although a crash prevents its answer
		if (l.pin == nil || l.pin == t) && !l.ended && !l.spared {
			h.failed(l)
		}
	}
	h.mayFail()
	err := t.txn.Abort(h.ctx)
	h.tracef("%s aborts transaction %d: %v", t.worker.id, t.serial, err)
	if h.alive(); err != nil {
		h.fenced(t, err)
		return
	}
	h.conclude(t, aborted)
}

// cancel aborts a transaction as a shutdown does, so that its deliveries do not count.
func (h *history) cancel(t *transaction) {
	h.tracef("%s cancels transaction %d", t.worker.id, t.serial)
	ctx, cancel := context.WithCancel(h.ctx)
	cancel()
	for _, l := range t.locks {
		if l.pin == nil || l.pin == t {
			h.giveBack(l)
		}
	}
	_ = t.txn.Abort(ctx) // it may end with the context, and is repeated
	if h.alive(); !errors.Is(t.txn.Abort(h.ctx), txn.ErrProducerFenced) && !t.worker.mayTimeOut {
		h.alive()
		h.conclude(t, aborted)
		return
	}
	h.alive()
	h.fenced(t, txn.ErrProducerFenced)
}

// endPrepared commits or aborts a prepared transaction, as the database decides.
func (h *history) endPrepared(t *transaction) {
	if h.decide(t); t.worker.stored != t.prepared {
		h.abort(t)
		return
	}
	h.mayFail()
	h.must("commit a prepared transaction", t.txn.Commit(h.ctx))
	h.conclude(t, committed)
}
