package journal

import (
	"errors"
	"fmt"
)

// Errors of this package; test with errors.Is.
var (
	// ErrDamaged is wrapped by every *DamageError.
	ErrDamaged = errors.New("journal: damaged")
	// ErrNewerFormat is returned if a later version of the program wrote the file.
	ErrNewerFormat = errors.New("journal: written by a newer version")
	// ErrFailed is returned after a write or a sync of the journal failed. Nothing becomes
	// durable until the store is opened again.
	ErrFailed = errors.New("journal: failed")
	// ErrFull is returned while the journal is full and cannot be emptied: see Stuck.
	ErrFull = errors.New("journal: full")
	// ErrClosed is returned after Close.
	ErrClosed = errors.New("journal: closed")
	// ErrSize is returned if Options.Bytes is out of range.
	ErrSize = errors.New("journal: size")
	// ErrBusy is returned by Read if a running store overwrote the journal during each
	// attempt.
	ErrBusy = errors.New("journal: overwritten while read")
)

// DamageError reports wrong or missing bytes in a part of a journal or rescue file that was
// durable. What that part held cannot be served.
type DamageError struct {
	File   string
	Pos    int64  // byte position in the file
	Run    uint64 // sequence of the run; 0: the header
	Reason string
}

func (e *DamageError) Error() string {
	if e.Run == 0 {
		return fmt.Sprintf("%v: %s at byte %d: %s", ErrDamaged, e.File, e.Pos, e.Reason)
	}
	return fmt.Sprintf("%v: %s at byte %d, run %d: %s", ErrDamaged, e.File, e.Pos, e.Run, e.Reason)
}

func (e *DamageError) Unwrap() error { return ErrDamaged }
