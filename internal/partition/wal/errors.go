package wal

import (
	"errors"

	"github.com/oncelog/oncelog/internal/partition/wal/buffer"
	"github.com/oncelog/oncelog/internal/partition/wal/journal"
)

// Errors of this package; test with errors.Is. Damage to the mapped file is a *FormatError
// or a *SlotError.
var (
	ErrFailed  = journal.ErrFailed  // a write or sync of the journal failed: nothing becomes durable until the store is opened again
	ErrFull    = journal.ErrFull    // the journal is full and cannot be emptied now
	ErrDamaged = journal.ErrDamaged // the journal or rescue file is damaged where it was durable
	ErrBusy    = journal.ErrBusy    // a running store overwrote the journal each time it was read

	// ErrJournalMissing reports that appends went through the commit journal, and it is gone.
	ErrJournalMissing = errors.New("oncelog: the commit journal is missing: put oncelog.journal back, with the directory it belongs to")
	// ErrMappedMissing reports that the mapped file is needed for recovery, and is gone.
	ErrMappedMissing = errors.New("oncelog: the mapped tail is missing: put oncelog.tail back, with the directory it belongs to")
	// ErrNewerFormat reports that a newer version wrote one of the files.
	ErrNewerFormat = errors.New("oncelog: written by a newer version of oncelog")
)

type (
	// FormatError reports that the mapped file is damaged as a whole, or is not one.
	FormatError = buffer.FormatError
	// SlotError reports that one slot of the mapped file is damaged.
	SlotError = buffer.SlotError
)

// IsDamage reports whether an error means that a file has wrong contents or is missing, not
// that it could not be read.
func IsDamage(err error) bool {
	_, slot := errors.AsType[*SlotError](err)
	_, format := errors.AsType[*FormatError](err)
	return slot || format || errors.Is(err, ErrDamaged) || errors.Is(err, ErrJournalMissing) || errors.Is(err, ErrMappedMissing)
}
