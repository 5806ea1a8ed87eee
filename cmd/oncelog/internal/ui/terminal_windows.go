package ui

import (
	"os"

	"golang.org/x/sys/windows"
)

// columnsOf returns an error unless the file is a console.
func columnsOf(f *os.File) (int, error) {
	var info windows.ConsoleScreenBufferInfo
	err := windows.GetConsoleScreenBufferInfo(windows.Handle(f.Fd()), &info)
	return int(info.Window.Right-info.Window.Left) + 1, err
}
