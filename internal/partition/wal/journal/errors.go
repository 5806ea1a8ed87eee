package journal

import (
	"errors"
	"fmt"
)

// Errors of this package; test with errors.Is.
var (
	// ErrDamaged is wrapped by every *DamageError.
	ErrDamaged = errors.New("oncelog: the journal is damaged")
	// ErrNewerFormat is returned if a later version of the program wrote the file.
	ErrNewerFormat = errors.New("the journal was written by a newer version")
	// ErrFailed is returned after a write or a sync of the journal failed. Nothing becomes
	// durable until the store is opened again.
	ErrFailed = errors.New("the journal has failed")
	// ErrFull is returned while the journal is full and cannot be emptied: see Stuck.
	ErrFull = errors.New("the journal is full")
	// ErrClosed is returned after Close.
	ErrClosed = errors.New("the journal is closed")
	// ErrSize is returned if Options.Bytes is out of range.
	ErrSize = errors.New("invalid journal size")
	// ErrBusy is returned by Read if a running store overwrote the journal during each
	// attempt.
	ErrBusy = errors.New("the journal was overwritten while read")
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
