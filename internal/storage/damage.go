package storage

import (
	"errors"
	"fmt"
)

// ErrCorrupt reports that bytes that were durable are damaged; see *CorruptionError.
var ErrCorrupt = errors.New("log: damaged")

// CorruptionError reports damage in a part of a file that was durable. It wraps
// ErrCorrupt and the cause.
type CorruptionError struct {
	File   string
	Pos    int64 // byte position of the damage
	Offset int64 // log offset expected there
	// ReadableFrom is the base offset of the next valid batch after the damage, or -1 if
	// none was found.
	ReadableFrom int64
	Err          error
}

func (e *CorruptionError) Error() string {
	after := "nothing readable was found after it"
	if e.ReadableFrom >= 0 {
		after = fmt.Sprintf("readable again from offset %d", e.ReadableFrom)
	}
	return fmt.Sprintf("log: %s is damaged at byte %d (offset %d): %v; %s", e.File, e.Pos, e.Offset, e.Err, after)
}

func (e *CorruptionError) Unwrap() []error { return []error{ErrCorrupt, e.Err} }

// ForeignWriterError reports that another program wrote into a log after a crash: where the
// commit journal or oncelog.tail has a batch of this log, the segment has another valid
// one. Using either would lose the other.
type ForeignWriterError struct {
	File   string // .log
	Pos    int64  // byte position
	Offset int64  // of this log's batch
	Reason string
}

func (e *ForeignWriterError) Error() string {
	return fmt.Sprintf("log: another program wrote to %s at byte %d, where our batch of offset %d belongs: %s; "+
		"recover with the choice to accept what it wrote sets our journal aside", e.File, e.Pos, e.Offset, e.Reason)
}

// ErrManifest reports that the manifest of a data directory is damaged; see *ManifestError.
var ErrManifest = errors.New("oncelog: damaged manifest")

// ManifestError reports what is wrong with the manifest of a data directory. It unwraps to
// ErrManifest.
type ManifestError struct {
	File   string
	Reason string
}

func (e *ManifestError) Error() string {
	return fmt.Sprintf("%v %s: %s", ErrManifest, e.File, e.Reason)
}

func (e *ManifestError) Unwrap() error { return ErrManifest }

// TailError reports damage in oncelog.tail: memory that survives the end
// of a process does not hold what was written to it.
type TailError struct {
	File     string
	Pos      int64 // of the damage, in bytes
	Slot     int   // of the file
	Identity SlotIdentity
	Reason   string
}

func (e *TailError) Error() string {
	if e.Identity == (SlotIdentity{}) {
		return fmt.Sprintf("tail: %s: slot %d is damaged at byte %d: %s", e.File, e.Slot, e.Pos, e.Reason)
	}
	return fmt.Sprintf("tail: %s: slot %d of topic %x partition %d segment %d is damaged at byte %d: %s",
		e.File, e.Slot, e.Identity.Topic, e.Identity.Partition, e.Identity.Segment, e.Pos, e.Reason)
}

// SlotIdentity names the segment whose newest bytes a slot of oncelog.tail holds. It is
// zero if the header of the slot is damaged.
type SlotIdentity = struct {
	Topic     [16]byte
	Partition int32
	Segment   int64 // base offset
}
