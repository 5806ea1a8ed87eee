package queuesim

import (
	"fmt"

	"github.com/oncelog/oncelog"
)

// record is the model of one record of the input. Its value is its index in history.records.
type record struct {
	serial int
	oncelog.TopicPartition
	offset  int64
	present bool // a consumer sees it in the input

	fate          fate
	rejected      bool  // its rejection was answered, so it needs a dead letter
	mayBeRejected bool  // its rejection was requested
	lock          *lock // the last one in this life, or that of a transaction that outlives the process
	// The delivery count in the store is in this range. It is not known exactly after a restart.
	countLeast, countMost int
	countStored           int // at the last release that was answered, or crash that must count
	countEver             int // the highest of any delivery
	// suspect is set if a crash may have ended its last delivery that counted. It may then run alone, and exceed
	// the delivery limit.
	suspect bool
	// mayBeGivenUp is set if a delivery at the limit may have failed, or has met a crash with no record next to it.
	mayBeGivenUp bool
	due          int64 // it is delayed until then; 0: no
	dueMost      int64 // it may be delayed until then

	poison  bool // its job ends the process
	excused int  // kills after which it need not be nearer to its end
	kills   int  // how often it has done so
}

func (r *record) String() string {
	return fmt.Sprintf("record %d (offset %d of %s)", r.serial, r.offset, r.TopicPartition)
}

// fate is what the group has done with a record.
type fate uint8

const (
	unfinished fate = iota
	uncertain       // it may be finished, because an acknowledgement had no answer or may be lost
	finished        // accepted or rejected
)

// lock is the model of one delivery.
type lock struct {
	record   *record
	delivery *oncelog.Delivery
	queue    *oncelog.Queue
	deadline int64
	alone    bool         // no other lock has been held next to it
	stored   bool         // a flush has followed it, so a crash counts
	spared   bool         // a stop has ended its delivery, so the abort of its transaction does not count
	ended    bool         // it was acknowledged or released
	endedBy  string       // the call that has ended it, which can be repeated
	pin      *transaction // has asked to commit or prepare it, and has not ended

	delayUnstored bool // its job was postponed while a transaction had it, so a restart may end the delay
}

// transaction is the model of a transaction. It sends the value "serial/record" to the output for each lock.
type transaction struct {
	serial   int
	worker   *worker
	txn      *oncelog.Txn // nil after a restart
	began    int64
	locks    []*lock
	prepared oncelog.PreparedID
	outcome  outcome
	asked    bool // a commit was requested
	mayTear  bool // a power loss may have taken any part of it
}

type outcome uint8

const (
	ongoing outcome = iota
	committed
	aborted
)

// worker is a goroutine of a program, with a transactional producer of its own.
type worker struct {
	id       string
	twoPhase bool
	stored   oncelog.PreparedID // what its database has committed last
	deciding bool               // the database has committed or rolled back the current prepared transaction

	producer   *oncelog.Producer // nil: it must create one
	mayTimeOut bool              // the coordinator may have fenced the producer
	locks      []*lock           // that it believes to hold
	current    *transaction
}

// valid reports whether the worker of a lock may acknowledge it.
func (h *history) valid(l *lock) bool {
	return !l.ended && l.pin == nil && h.now < l.deadline && l.record.present
}

// locked reports whether a worker or a transaction may hold the lock of a record.
func (h *history) locked(r *record) bool {
	return r.lock != nil && (r.lock.pin != nil || h.valid(r.lock))
}

// exhausted reports whether the group may have given a record up at the delivery limit.
func (h *history) exhausted(r *record) bool {
	return r.mayBeGivenUp || r.lock != nil && !r.lock.ended && r.lock.delivery.Count >= h.queueOptions.DeliveryLimit && h.mayFailNow(r.lock)
}

// mayFailNow reports whether the store may have ended a lock as a failure that the model has not seen yet.
func (h *history) mayFailNow(l *lock) bool {
	if l.pin != nil {
		return !l.spared && l.pin.worker.mayTimeOut
	}
	return h.now >= l.deadline
}

// failed notes that a delivery has failed, or may have.
func (h *history) failed(l *lock) {
	l.record.mayBeGivenUp = l.record.mayBeGivenUp || l.delivery.Count >= h.queueOptions.DeliveryLimit
}

// mayRelease notes that a release with a delay in ms is requested. It may take effect without an answer.
func (h *history) mayRelease(l *lock, delay int64) {
	if h.valid(l) {
		if h.failed(l); delay > 0 {
			l.record.dueMost = h.now + delay + timeStep
		}
	}
}

// released notes that such a release has succeeded.
func (h *history) released(l *lock, delay int64) {
	r := l.record
	if l.ended, r.countStored, r.due, r.suspect = true, l.delivery.Count, h.now+delay, false; delay > 0 {
		h.count.Delayed++
	}
}

// giveBack ends a lock without counting its delivery. A transaction keeps its records.
func (h *history) giveBack(l *lock) {
	r := l.record
	switch {
	case l.ended || l.spared:
	case h.mayFailNow(l):
		h.failed(l)
		l.ended, l.spared, r.countLeast = l.pin == nil, true, min(r.countLeast, l.delivery.Count-1)
	default:
		l.ended, l.spared, r.countLeast, r.countMost = l.pin == nil, true, l.delivery.Count-1, l.delivery.Count-1
		h.count.GivenBack++
	}
}

// heldBack reports whether a suspect may keep the other records from being delivered.
func (h *history) heldBack() bool {
	suspects, running := false, false
	for _, r := range h.records {
		l := r.lock
		runs := l != nil && !l.ended && !l.spared && (l.pin != nil || h.now < l.deadline)
		suspects, running = suspects || r.suspect && r.fate != finished, running || runs
	}
	return suspects && running
}

// available reports whether a queue must be able to deliver a record now.
func (h *history) available(r *record) bool {
	return r.present && r.fate == unfinished && !h.locked(r) && !h.exhausted(r) && h.now >= r.dueMost
}

// conclude applies the outcome of a transaction to its records.
func (h *history) conclude(t *transaction, o outcome) {
	h.tracef("transaction %d has ended, committed: %v", t.serial, o == committed)
	t.outcome = o
	for _, l := range t.locks {
		if l.pin != nil && l.pin != t {
			continue
		}
		if o == aborted && !l.ended && !l.spared {
			h.failed(l)
		}
		if l.pin, l.ended = nil, true; o == committed {
			l.record.fate = finished
		} else if l.endedBy == "" && !l.spared {
			l.endedBy = "release"
		}
	}
	if t.worker.current == t {
		t.worker.current = nil
	}
	if o == committed {
		h.count.Committed++
	} else {
		h.count.Aborted++
	}
}

// restarted adapts the model to a store that has stopped. With lossy set, it may have lost anything that it
// has answered, except prepared transactions.
func (h *history) restarted(crashed, lossy bool) {
	for _, t := range h.transactions {
		t.txn, t.mayTear = nil, t.mayTear || lossy && t.prepared == ""
	}
	for _, r := range h.records {
		if crashed {
			h.crashed(r, lossy)
		} else if r.lock != nil {
			h.giveBack(r.lock)
		}
		if r.lock != nil && r.lock.delayUnstored {
			r.due = 0
		}
		if r.lock != nil && r.lock.pin == nil {
			r.lock = nil
		}
		if lossy && (r.fate == finished || r.lock != nil && r.lock.pin.mayTear) {
			r.fate, r.rejected, r.lock = uncertain, false, nil
		}
	}
	for _, w := range h.workers {
		w.producer, w.locks = nil, nil
	}
	h.queues = nil
}

// crashed adapts the model of a record to a crash. The store may not know yet that its last delivery has ended.
func (h *history) crashed(r *record, lossy bool) {
	l := r.lock
	if l != nil && l.stored && !l.ended && !l.spared && !h.stopping {
		r.countStored = l.delivery.Count
		h.count.CrashesCounted++
	}
	if l != nil {
		r.suspect, r.countMost = true, max(r.countMost, l.delivery.Count)
		final := l.delivery.Count >= h.queueOptions.DeliveryLimit+sharedLastDeliveries
		if l.alone || final || (!l.ended && h.mayFailNow(l)) {
			h.failed(l)
		}
		l.spared = true
	}
	if lossy { // the state may be that of any earlier time
		r.countStored, r.due, r.suspect, r.countMost = 0, 0, r.countEver > 0, r.countEver
		r.mayBeGivenUp = r.mayBeGivenUp || r.countEver >= h.queueOptions.DeliveryLimit
	}
	r.countLeast = r.countStored
}
