package sqltx

import (
	"errors"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/txn"
)

// ErrStopped means that a Producer runs no more transactions. Close it, and call Open again unless
// another instance has taken over. The error also wraps the reason, such as txn.ErrProducerFenced,
// oncelog.ErrNotLeader, oncelog.ErrDiverged or oncelog.ErrClosed.
var ErrStopped = blameless(errors.New("sqltx: the producer has stopped"))

// blameless marks an error that the function of Transact has not caused, so that it costs a job of
// oncelog.Store.RunPool no attempt.
func blameless(err error) error { return &blamelessError{err} }

type blamelessError struct{ error }

func (e *blamelessError) Unwrap() error { return e.error }

// NotCausedByJob is the mark that a pool looks for.
func (e *blamelessError) NotCausedByJob() {}

// certain returns the error of a transaction that has certainly not committed. The cause may be a
// wait with an unknown outcome, but the caller must not take that for the transaction's outcome.
func certain(err error) error {
	if errors.Is(err, oncelog.ErrOutcomeUnknown) {
		return notCommittedError{err}
	}
	return err
}

// notCommittedError wraps everything that its cause wraps, except oncelog.ErrOutcomeUnknown.
type notCommittedError struct{ cause error }

func (e notCommittedError) Error() string      { return "sqltx: not committed: " + e.cause.Error() }
func (e notCommittedError) As(target any) bool { return errors.As(e.cause, target) }
func (e notCommittedError) Is(target error) bool {
	return target != oncelog.ErrOutcomeUnknown && errors.Is(e.cause, target)
}

// isFatal reports whether an error of the store leaves its producer unusable. Unlike
// oncelog.ClassOf, it also looks at the cause of an unknown outcome.
func isFatal(err error) bool {
	return oncelog.ClassOf(err) == oncelog.ClassFatal && !errors.Is(err, oncelog.ErrTxnEnded) ||
		errors.Is(err, txn.ErrProducerFenced) || errors.Is(err, oncelog.ErrNotLeader) || errors.Is(err, oncelog.ErrClosed)
}
