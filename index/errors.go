package index

import (
	"errors"
	"fmt"
)

var (
	// ErrUnordered: the entry does not come after the last one.
	ErrUnordered = errors.New("index: entry out of order")
	// ErrOverflow: an offset or a position does not fit in the 32 bits of the file. Roll
	// the segment first.
	ErrOverflow = errors.New("index: offset or position out of range")
	// ErrReadOnly: views cannot be appended to.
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
	Pos    int64  // of the bad entry or of the extra bytes, from the start of the file
	Reason string
}

func (e *FormatError) Error() string {
	if e.Kind == "" {
		return fmt.Sprintf("index: bad file at byte %d: %s", e.Pos, e.Reason)
	}
	return fmt.Sprintf("index: bad %s file at byte %d: %s", e.Kind, e.Pos, e.Reason)
}
