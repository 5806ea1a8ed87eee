package oncelog

import (
	"cmp"
	"context"
	"errors"
	"os"
	"slices"
	"time"

	"github.com/oncelog/oncelog/txn"
)

// This file decides which failures cost a job of a pool an attempt. The kind of an error is rarely enough for
// that: a job gets ErrClosed from its own Reader too, and a partition can fail to open with any error. So the pool
// asks where the error has come from, and whether that part of the store is unavailable.

var (
	// outages are the errors that only a store or a two-phase producer returns, and only while it cannot work.
	outages = []error{ErrNoSpace, ErrLatched, txn.ErrUnavailable, ErrStateUnavailable, ErrTierUnavailable, ErrDiverged, ErrUnresolved}
	// stops are the errors of something that was closed, or that does not lead any more.
	stops = []error{ErrClosed, ErrNotLeader}
	// fencings are the errors of a producer that a newer one has replaced, or whose transaction has timed out.
	fencings = []error{txn.ErrProducerFenced, ErrFenced}
)

// blamelessError is how package sqltx, which this package cannot import, marks an error that no job has caused.
// The outermost mark applies.
type blamelessError interface {
	error
	NotCausedByJob() bool
}

// producerError is the error of a producer that was closed, stopped or fenced.
type producerError struct {
	error
	producer *Producer
}

func (e *producerError) Unwrap() error { return e.error }

// markIfStopped returns err as a *producerError if it says that the producer was closed, stopped or fenced.
func (p *Producer) markIfStopped(err error) error {
	if err != nil && (isAny(err, stops) || isAny(err, fencings)) {
		return &producerError{err, p}
	}
	return err
}

// isBlameless reports whether an attempt has failed for a reason that its job has not caused. It returns false if
// the handler has said what it wants for the job.
func (p *pool) isBlameless(j *poolJob, err error) bool {
	if _, asked := errors.AsType[*jobError](err); asked || err == nil {
		return false
	}
	if isAny(err, outages) || p.store.catalog.IsRefusal(err) {
		return true
	}
	ended := j.ended()
	timedOut := ended == context.DeadlineExceeded || errors.Is(err, context.DeadlineExceeded)
	if timedOut && p.stalls.hasDelayed(j.stalledBefore, p.o.JobTimeout) {
		return true
	}
	mark, marked := errors.AsType[blamelessError](err)
	marked = marked && mark.NotCausedByJob()
	if ended != nil {
		// The handler may have closed something because its context had ended, so a mark applies only if it
		// explains the timeout itself.
		return marked && ended == context.DeadlineExceeded && errors.Is(mark, ended)
	}
	if marked {
		return true
	}
	if isAny(err, stops) && p.store.hasStopped() {
		return true
	}
	stopped, found := errors.AsType[*producerError](err)
	return found && !stopped.mayBeCausedBy(p.began(j))
}

// mayBeCausedBy reports whether an attempt may have stopped the producer. That is so if the producer was created after
// the attempt began, or if the attempt was so long that a transaction can have fenced it by its timeout.
func (e *producerError) mayBeCausedBy(began time.Time) bool {
	if e.producer.created.After(began) {
		return true
	}
	timeout := cmp.Or(e.producer.o.TransactionTimeout, time.Minute)
	return isAny(e, fencings) && time.Since(began) >= timeout
}

// hasStopped reports whether the store is being closed, or its term as the leader of a cluster has ended.
func (s *Store) hasStopped() bool {
	return s.producers.stopped.Load() || s.participants.Term().Err() != nil
}

// isStop reports whether a handler's error only says that the pool stops. A handler gets such an error if it uses
// the context of RunPool, which ends a moment before receiving does.
func (p *pool) isStop(err error) bool {
	cause := context.Cause(p.caller)
	if cause != nil && errors.Is(err, cause) {
		return true
	}
	if errors.Is(err, context.Canceled) {
		return cause != nil || p.receiving.Err() != nil
	}
	// A call that has taken its deadline from the context may notice it before the context does.
	deadline, limited := p.caller.Deadline()
	passed := limited && !time.Now().Before(deadline)
	return passed && (errors.Is(err, context.DeadlineExceeded) || errors.Is(err, os.ErrDeadlineExceeded))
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
