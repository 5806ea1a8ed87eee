package oncelog

import (
	"errors"
	"slices"
	"time"

	"github.com/oncelog/oncelog/txn"
)

// This file decides which failures cost a job of a pool an attempt.

var (
	// outages are the errors of a store that cannot work now.
	outages = []error{ErrNoSpace, ErrLatched, txn.ErrUnavailable, ErrStateUnavailable, ErrTierUnavailable}
	// stops are the errors of a producer that cannot be used any more, whichever job it gets.
	stops = []error{ErrClosed, ErrNotLeader, ErrDiverged, ErrUnresolved}
	// fencings are the errors of a producer that a newer one has replaced, or whose transaction has timed out.
	fencings = []error{txn.ErrProducerFenced, ErrFenced}
)

// blamelessError is how package sqltx, which this package cannot import, marks an error that no job has caused.
type blamelessError interface {
	error
	NotCausedByJob()
}

// isBlameless reports whether an attempt has failed for a reason that its job has not caused. It returns false if
// the handler has said what it wants for the job.
func (j *poolJob) isBlameless(err error) bool {
	if _, asked := errors.AsType[*jobError](err); asked || err == nil {
		return false
	}
	if isAny(err, outages) {
		return true
	}
	if j.ended() != nil { // the handler may have closed something because its context had ended
		return false
	}
	if _, marked := errors.AsType[blamelessError](err); marked || isAny(err, stops) {
		return true
	}
	return isAny(err, fencings) && time.Since(j.began) < j.transactionTimeout()
}

// transactionTimeout returns the time after which the transaction that accepts the job can fence its own producer.
func (j *poolJob) transactionTimeout() time.Duration {
	t := j.tx
	if other := j.moved.Load(); other != nil {
		t = other
	}
	if timeout := t.producer.o.TransactionTimeout; timeout != 0 {
		return timeout
	}
	return time.Minute
}

// isTemporary reports whether an error of the store may go away by itself.
func isTemporary(err error) bool {
	class := ClassOf(err)
	return !hasNoState(err) && (class == ClassRetriable || class == ClassUnknown || errors.Is(err, ErrTierUnavailable))
}

func isAny(err error, targets []error) bool {
	return slices.ContainsFunc(targets, func(target error) bool { return errors.Is(err, target) })
}

// probe calls the methods of a handler's error that the pool will use. They panic if the error holds a nil pointer,
// and that must happen where the pool recovers.
func probe(err error) {
	if err != nil {
		_ = err.Error()
		_ = errors.Is(err, errGoexit) // no handler has this error, so every cause is visited
		_, _ = errors.AsType[blamelessError](err)
	}
}
