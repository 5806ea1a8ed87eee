package log

import (
	"errors"
	"fmt"

	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/log/storage"
)

// Errors of the operations of a log. Test them with errors.Is. Invalid batches are
// refused with the errors of package batch, and producers with errors that the root
// package exports (fenced epoch, sequence, transaction state).
var (
	// ErrClosed: the log was closed, or its topic deleted.
	ErrClosed = errors.New("log: closed")
	// ErrLocked: another writer has the directory, in this process or another. The text names it.
	ErrLocked = storage.ErrLocked
	// ErrReadOnly: the log was opened for reading only.
	ErrReadOnly = errors.New("log: opened read-only")
	// ErrInvalidOptions: an option is invalid. The text says which, and what is valid. It is the same
	// value as oncelog.ErrInvalidOptions.
	ErrInvalidOptions = errors.New("oncelog: invalid options")
	// ErrNotReadOnly: the operation works only on a log that is open read-only.
	ErrNotReadOnly = errors.New("log: opened for writing")
	// ErrOffsetOutOfRange: the offset is outside the log; see *OffsetError.
	ErrOffsetOutOfRange = errors.New("log: offset out of range")
	// ErrOutcomeUnknown: the wait for durability ended early. The append is in
	// the log and may survive a crash or not.
	ErrOutcomeUnknown = errors.New("log: outcome unknown")
	// ErrTruncated: a truncation removed the append before it was durable or, for Await,
	// visible. It is not in the log.
	ErrTruncated = errors.New("log: truncated before it was safe")
	// ErrUnexpectedEnd: another writer has appended since; see *UnexpectedEndError.
	ErrUnexpectedEnd = errors.New("log: the log does not end where the append expects it")
	// ErrBusy: the append would have to wait, and its options do not allow that. Nothing
	// was written.
	ErrBusy = errors.New("log: busy")
	// ErrLatched: the log has failed. After a failed write or flush, appends are disabled
	// until the log is reopened. It wraps that failure.
	ErrLatched = errors.New("log: latched by an earlier I/O error")
	// ErrNoSpace: the disk is full. Nothing was written, and appends succeed again when
	// there is space.
	ErrNoSpace = segment.ErrNoSpace
	// ErrBatchTooLarge: the append is larger than a segment may be.
	ErrBatchTooLarge = errors.New("log: append larger than a segment")
	// ErrUnexpectedOffset: a replica's batches do not continue the log.
	ErrUnexpectedOffset = segment.ErrUnexpectedOffset
	// ErrStaleLeaderEpoch: the leader epoch is older than one already seen.
	ErrStaleLeaderEpoch = segment.ErrStaleLeaderEpoch
	// ErrNotBatchBoundary: the offset of a truncation is inside a batch.
	ErrNotBatchBoundary = errors.New("log: offset lies inside a batch")
	// ErrBelowHighWatermark: a truncation would remove records that readers may have
	// seen.
	ErrBelowHighWatermark = errors.New("log: offset lies below the high watermark")
	// ErrNotDeletable: the topic is only compacted, so its records cannot be deleted by
	// offset.
	ErrNotDeletable = errors.New("log: cleanup policy does not allow deleting records")
	// ErrRemote: the offset is not on this disk; see *RemoteError.
	ErrRemote = errors.New("log: offset is not on this disk")
	// ErrCorrupt: bytes that were durable are damaged; see *CorruptionError.
	ErrCorrupt = storage.ErrCorrupt
)

// OffsetError has the range of the log. It wraps ErrOffsetOutOfRange.
type OffsetError struct {
	Requested, LogStart, LogEnd int64
}

func (e *OffsetError) Error() string {
	return fmt.Sprintf("log: offset %d out of range: the log holds %d to %d (exclusive)", e.Requested, e.LogStart, e.LogEnd)
}
func (e *OffsetError) Unwrap() error { return ErrOffsetOutOfRange }

// RemoteError reports that the first offsets of the log are before the first local
// segment. For topics with tiered storage, Kafka has them in the remote store. It wraps
// ErrRemote.
type RemoteError struct {
	Requested, LogStart int64
	LocalStart          int64 // the first offset that can be read here
}

func (e *RemoteError) Error() string {
	return fmt.Sprintf("%v: offset %d; those from %d to %d are in the remote store if the topic has tiered storage, else their segments are lost; read on from %d",
		ErrRemote, e.Requested, e.LogStart, e.LocalStart-1, e.LocalStart)
}
func (e *RemoteError) Unwrap() error { return ErrRemote }

// CorruptionError reports damage in a part of a file that was durable. It wraps
// ErrCorrupt and the cause.
//
// [storage.CorruptionError] describes the fields: File, Pos, Offset, ReadableFrom, Err.
type CorruptionError = storage.CorruptionError

// UnexpectedEndError has the actual log end. Read from Expected on, decide again, and
// expect End. It wraps ErrUnexpectedEnd, and nothing was written.
type UnexpectedEndError struct{ Expected, End int64 }

func (e *UnexpectedEndError) Error() string {
	return fmt.Sprintf("%v: at offset %d, not %d", ErrUnexpectedEnd, e.End, e.Expected)
}

func (e *UnexpectedEndError) Unwrap() error { return ErrUnexpectedEnd }

// ForeignWriterError reports that another program wrote into a log after a crash: where the
// commit journal or oncelog.tail has a batch of this log, the segment has another valid
// one. Using either would lose the other.
//
// [storage.ForeignWriterError] describes the fields: File, Pos, Offset, Reason.
type ForeignWriterError = storage.ForeignWriterError
