//go:build unix

package ui

import (
	"os"

	"golang.org/x/sys/unix"
)

// columnsOf returns an error unless the file is a terminal.
func columnsOf(f *os.File) (int, error) {
	size, err := unix.IoctlGetWinsize(int(f.Fd()), unix.TIOCGWINSZ)
	if err != nil {
		return 0, err
	}
	return int(size.Col), nil
}
