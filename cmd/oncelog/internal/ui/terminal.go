package ui

import (
	"io"
	"os"
)

// TerminalWidth returns the number of columns of the terminal that w writes to, or 0 if w is
// not a terminal.
func TerminalWidth(w io.Writer) int {
	f, ok := rawWriter(w).(*os.File)
	if !ok {
		return 0
	}
	columns, err := columnsOf(f)
	if err != nil {
		return 0
	}
	if columns == 0 { // the terminal does not report its size
		return 80
	}
	return columns
}
