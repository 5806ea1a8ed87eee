package ui

import (
	"io"
	"os"

	"golang.org/x/sys/unix"
)

// TerminalWidth returns the number of columns of the terminal that w writes to, or 0 if w is
// not a terminal.
func TerminalWidth(w io.Writer) int {
	f, ok := rawWriter(w).(*os.File)
	if !ok {
		return 0
	}
	size, err := unix.IoctlGetWinsize(int(f.Fd()), unix.TIOCGWINSZ)
	if err != nil {
		return 0
	}
	if size.Col == 0 { // the terminal does not report its size
		return 80
	}
	return int(size.Col)
}
