package oncelog

import (
	"errors"

	"github.com/oncelog/oncelog/txn"
)

// Class is what the caller can do about an error of a producer, transaction or group.
type Class = txn.Class

// Classes of errors.
const (
	ClassFatal     = txn.ClassFatal     // create a new producer, or change the program
	ClassRetriable = txn.ClassRetriable // repeat the call
	ClassAbortable = txn.ClassAbortable // abort the transaction, then continue
	ClassUnknown   = txn.ClassUnknown   // it may have succeeded: repeat the call to find out, or create a new producer
	ClassNone      = txn.ClassNone      // there is no error
)

// Errors of producers.
var (
	// ErrTxnNeeded: a producer with a transactional id sends only in transactions. Call Begin.
	// Fatal.
	ErrTxnNeeded = errors.New("oncelog: this producer is transactional: begin a transaction and send in it")
	// ErrNotTransactional: the producer has no transactional id. Fatal.
	ErrNotTransactional = errors.New("oncelog: transactions need a producer with a TransactionalID")
	// ErrTxnOpen: the last transaction of the producer was neither committed nor
	// aborted. Fatal.
	ErrTxnOpen = errors.New("oncelog: the producer has an open transaction: commit or abort it first")
	// ErrTxnEnded: the transaction was committed or aborted already. Fatal.
	ErrTxnEnded = errors.New("oncelog: the transaction has ended")
	// ErrAbortNeeded: something that was sent in the transaction is lost, so it cannot be
	// committed. Abortable; it wraps the reason.
	ErrAbortNeeded = errors.New("oncelog: not all of the transaction is there: abort it")
	// ErrNotSent: the Ack is from a Send that returned an error. Fatal.
	ErrNotSent = errors.New("oncelog: the record was not sent: see the error of Send")
	// ErrAborted: the record was sent in a transaction that was aborted.
	ErrAborted = errors.New("oncelog: the transaction was aborted")
)

// ClassOf returns the class of an error of a producer, transaction, group or append.
func ClassOf(err error) Class {
	switch {
	case errors.Is(err, ErrNotLeader) && !errors.Is(err, ErrOutcomeUnknown): // this store never leads again
		return ClassFatal
	case errors.Is(err, ErrAbortNeeded):
		return ClassAbortable
	case errors.Is(err, ErrUnstable):
		return ClassRetriable
	}
	return txn.ClassOf(err)
}
