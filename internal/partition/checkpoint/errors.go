package checkpoint

import (
	"errors"
	"fmt"
)

// ErrFormat is wrapped by every *FormatError.
var ErrFormat = errors.New("malformed file")

// FormatError reports an invalid line of a file. It does not contain the file name, which
// the caller adds.
type FormatError struct {
	// Line counts from 1; one past the last line if the file ends too early.
	Line   int
	Reason string
}

func (e *FormatError) Error() string {
	return fmt.Sprintf("%v: line %d: %s", ErrFormat, e.Line, e.Reason)
}

func (e *FormatError) Unwrap() error { return ErrFormat }

// excerptBytesMax is the largest part of an invalid line in an error.
const excerptBytesMax = 60

// excerpt returns the quoted beginning of a line for an error.
func excerpt(line string) string {
	if len(line) > excerptBytesMax {
		return fmt.Sprintf("%q…", line[:excerptBytesMax])
	}
	return fmt.Sprintf("%q", line)
}
