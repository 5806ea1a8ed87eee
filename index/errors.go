package index

import (
	"errors"
	"fmt"
)

var (
	// ErrUnordered means that an appended entry does not come after the last entry.
	ErrUnordered = errors.New("index: entry out of order")
	// ErrOverflow means that an offset or a position does not fit in the 32 bits of the file. Roll the segment first.
	ErrOverflow = errors.New("index: offset or position out of range")
	// ErrReadOnly means that the index comes from a View function, so it accepts no appends.
	ErrReadOnly = errors.New("index: append to a view")
)

// The kinds of a FormatError.
const (
	kindOffset = ".index"
	kindTime   = ".timeindex"
	kindTxn    = ".txnindex"
)

// FormatError reports invalid bytes in an index file. Rebuild the index from the log.
type FormatError struct {
	Kind   string // suffix of the file: .index, .timeindex or .txnindex
	Pos    int64  // the position of the bad entry or of the extra bytes, from the start of the file
	Reason string
}

func (e *FormatError) Error() string {
	if e.Kind == "" {
		return fmt.Sprintf("index: bad file at byte %d: %s", e.Pos, e.Reason)
	}
	return fmt.Sprintf("index: bad %s file at byte %d: %s", e.Kind, e.Pos, e.Reason)
}
