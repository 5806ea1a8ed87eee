package txn

import (
	"context"
	"errors"
	"fmt"

	"github.com/oncelog/oncelog/log"
	"github.com/oncelog/oncelog/log/storage"
)

// Errors of the coordinator. The comments say how to react.
var (
	// ErrConcurrent: the last transaction of this id is not complete yet, or another
	// request for the id is in progress. Try again soon.
	ErrConcurrent = errors.New("txn: another request for this transactional id is in progress")

	// ErrUnavailable: the transaction log or a partition is not available. Try again
	// later.
	ErrUnavailable = errors.New("txn: not available")

	// ErrNotInTransaction: the partition was not added to the transaction. Abort the
	// transaction.
	ErrNotInTransaction = errors.New("txn: partition is not part of the transaction")

	// ErrTooManyPartitions: the partitions do not fit in a record of the transaction log.
	// Abort the transaction and use smaller ones.
	ErrTooManyPartitions = errors.New("txn: too many partitions in a transaction")

	// ErrProducerFenced: a newer producer with the same transactional id was initialised,
	// or the coordinator aborted the producer's transaction. Fatal.
	ErrProducerFenced = errors.New("txn: producer is fenced: its epoch is not the current one")

	// ErrInvalidState: there is no transaction that can be committed or aborted in this
	// way. Fatal.
	ErrInvalidState = errors.New("txn: not possible in this state of the transaction")

	// ErrPrepared: the transaction is prepared, so only its producer, a new two-phase producer or
	// Force can end it, and nothing can be added to it. Nothing has changed. Fatal.
	ErrPrepared = errors.New("txn: the transaction is prepared")

	// ErrDiverged: the id that Resolve got does not fit the transaction log. Nothing has changed, and
	// the text says how to continue. Fatal.
	ErrDiverged = errors.New("txn: the database and the log disagree")

	// ErrFeatureLevel: the cluster may have nodes of a release that would abort prepared
	// transactions. Fatal: upgrade it.
	ErrFeatureLevel = errors.New("txn: the feature level of the cluster is too low")

	// ErrInvalidIDMapping: the transactional id is unknown, or has another producer id.
	// Fatal: initialise the producer again.
	ErrInvalidIDMapping = errors.New("txn: producer id is not that of the transactional id")

	// ErrInvalidTimeout: the transaction timeout is not above 0 and at most
	// Options.TimeoutMax. Fatal.
	ErrInvalidTimeout = errors.New("txn: transaction timeout out of range")

	// ErrInvalidRequest: an argument of the call is invalid. The text says which. Fatal.
	ErrInvalidRequest = errors.New("txn: invalid request")

	// ErrUnknownID: the transactional id does not exist.
	ErrUnknownID = errors.New("txn: unknown transactional id")

	// ErrOutcomeUnknown: the call ended before the outcome of the transaction was known.
	// The transaction may be committed, and is completed then. It wraps
	// log.ErrOutcomeUnknown.
	ErrOutcomeUnknown = fmt.Errorf("txn: the outcome of the transaction is unknown: %w", log.ErrOutcomeUnknown)

	// ErrCorrupt: a record of the transaction log cannot be decoded; see *RecordError.
	ErrCorrupt = errors.New("txn: damaged transaction log")

	// ErrClosed: the coordinator is closed.
	ErrClosed = fmt.Errorf("txn: coordinator: %w", log.ErrClosed)
)

// ErrPartitionGone is returned by Participants for a partition whose topic was deleted.
// It needs no marker.
var ErrPartitionGone = errors.New("txn: the partition is gone")

// ErrPartitionElsewhere is returned by Participants for a partition that may be in
// another directory or on another broker. Its records and transactions exist, but are not
// available here. Fatal: use the directory that has the partition.
var ErrPartitionElsewhere = errors.New("txn: the partition lies elsewhere")

// ElsewhereError wraps ErrPartitionElsewhere. Its text has the partition, and what to do.
type ElsewhereError struct{ Err error }

func (e *ElsewhereError) Error() string { return e.Err.Error() }

// Unwrap implements errors.Is and errors.As.
func (e *ElsewhereError) Unwrap() []error { return []error{ErrPartitionElsewhere, e.Err} }

// PartitionsError lists the partitions that are not part of a transaction. It wraps
// ErrNotInTransaction.
type PartitionsError struct {
	TransactionalID string
	Partitions      []storage.TopicPartition
}

func (e *PartitionsError) Error() string {
	return fmt.Sprintf("%v: %v of %q", ErrNotInTransaction, e.Partitions, e.TransactionalID)
}

func (e *PartitionsError) Unwrap() error { return ErrNotInTransaction }

// UnknownPartitionsError lists the partitions of a call that do not exist. The call added
// none of its partitions. It wraps ErrInvalidRequest.
type UnknownPartitionsError struct{ Partitions []storage.TopicPartition }

func (e *UnknownPartitionsError) Error() string {
	return fmt.Sprintf("%v: there are no partitions %v; none was added", ErrInvalidRequest, e.Partitions)
}

func (e *UnknownPartitionsError) Unwrap() error { return ErrInvalidRequest }

// RecordError reports a damaged record of the transaction log. It wraps ErrCorrupt.
type RecordError struct {
	Partition storage.TopicPartition
	Offset    int64
	Reason    string
}

func (e *RecordError) Error() string {
	return fmt.Sprintf("%v: %s at offset %d: %s", ErrCorrupt, e.Partition, e.Offset, e.Reason)
}

func (e *RecordError) Unwrap() error { return ErrCorrupt }

// Class is the way in which a caller can react to an error.
type Class uint8

// The classes.
const (
	ClassFatal     Class = iota // create a new producer, or correct the program
	ClassRetriable              // try the same again
	ClassAbortable              // abort the transaction, then continue
	ClassUnknown                // the request may have succeeded: repeat it, or create a new producer
	ClassNone                   // there is no error
)

// String returns the name of the class for errors and logs.
func (c Class) String() string {
	names := [...]string{"fatal", "retriable", "abortable", "outcome unknown", "none"}
	if int(c) >= len(names) {
		return fmt.Sprintf("Class(%d)", uint8(c))
	}
	return names[c]
}

// ClassOf returns the class of an error of this package, or of a log that refused a
// transactional batch.
func ClassOf(err error) Class {
	switch {
	case err == nil:
		return ClassNone
	case errors.Is(err, log.ErrOutcomeUnknown):
		return ClassUnknown
	case errors.Is(err, ErrPartitionElsewhere):
		return ClassFatal
	case errors.Is(err, ErrConcurrent), errors.Is(err, ErrUnavailable), errors.Is(err, log.ErrNoSpace), errors.Is(err, log.ErrBusy),
		errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded):
		return ClassRetriable
	case errors.Is(err, ErrNotInTransaction), errors.Is(err, ErrTooManyPartitions):
		return ClassAbortable
	}
	return ClassFatal
}
