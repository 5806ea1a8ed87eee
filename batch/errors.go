package batch

import (
	"errors"
	"fmt"
)

// These are the errors of a batch. Test for them with errors.Is. The number in each comment is the error code that
// Kafka returns to a producer.
var (
	// ErrShort means that the bytes end before the batch or its header does, as in a torn tail or in a fetch response
	// that was cut at its size limit.
	ErrShort = errors.New("batch: bytes end before the batch does")
	// ErrCorrupt means that the framing, the checksum or the compressed data is wrong (2).
	ErrCorrupt = errors.New("batch: corrupt")
	// ErrLegacyMagic means that a message has format 0 or 1, which Kafka wrote before release 0.11 (87).
	ErrLegacyMagic = errors.New("batch: message format 0 or 1 is not supported, only 2")
	// ErrInvalidRecord means that the batch is undamaged but breaks a rule (87).
	ErrInvalidRecord = errors.New("batch: invalid record")
	// ErrInvalidTimestamp means that a timestamp is outside the range that the topic allows (32).
	ErrInvalidTimestamp = errors.New("batch: invalid timestamp")
	// ErrTooLarge means that the batch exceeds the size limit (10).
	ErrTooLarge = errors.New("batch: too large")
	// ErrUnsupportedCodec means that the codec id is not assigned (76).
	ErrUnsupportedCodec = errors.New("batch: unknown compression codec")
	// ErrDecompressedTooLarge means that the decompressed records exceed the limit (10).
	ErrDecompressedTooLarge = errors.New("batch: decompressed records exceed the limit")
)

// FormatError is an error at a position in a batch.
type FormatError struct {
	Pos    int    // the position of the bad field, in bytes from the start of the batch
	Reason string // what is wrong with it
	Err    error  // one of the errors of this package
}

func (e *FormatError) Error() string {
	if e.Err == ErrTooLarge { // The size is at fault, and not the field that has it.
		return fmt.Sprintf("%v: %s", e.Err, e.Reason)
	}
	return fmt.Sprintf("%v: %s at byte %d", e.Err, e.Reason, e.Pos)
}

func (e *FormatError) Unwrap() error { return e.Err }

// MagicError reports a message of a legacy format. It wraps ErrLegacyMagic.
type MagicError struct {
	Magic int8 // 0 or 1
}

func (e *MagicError) Error() string {
	return fmt.Sprintf("%v: this is %d", ErrLegacyMagic, e.Magic)
}

func (e *MagicError) Unwrap() error { return ErrLegacyMagic }

// RecordError is the error of one record in a batch.
type RecordError struct {
	Index  int    // the index of the record in the batch, counted from 0
	Pos    int    // where it begins, in bytes from the start of the decompressed records
	Reason string // what is wrong
	Err    error  // one of the errors of this package
}

func (e *RecordError) Error() string {
	return fmt.Sprintf("%v: record %d at byte %d of the records: %s", e.Err, e.Index, e.Pos, e.Reason)
}

func (e *RecordError) Unwrap() error { return e.Err }

func corrupt(pos int, format string, args ...any) error {
	return &FormatError{Pos: pos, Reason: fmt.Sprintf(format, args...), Err: ErrCorrupt}
}

func invalid(pos int, format string, args ...any) error {
	return &FormatError{Pos: pos, Reason: fmt.Sprintf(format, args...), Err: ErrInvalidRecord}
}
