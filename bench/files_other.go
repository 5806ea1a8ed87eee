//go:build !linux

package bench

import (
	"errors"
	"os"
)

// errLinuxOnly is the error of functions that need Linux.
var errLinuxOnly = errors.New("bench: the page cache cannot be controlled on this system; run on Linux")

// preallocate sets the size of a file.
func preallocate(f *os.File, size int64) error { return f.Truncate(size) }

// datasync makes the content of a file durable.
func datasync(f *os.File) error { return f.Sync() }

// canDrop reports whether dropCache works on this system.
const canDrop = false

// dropCache returns errLinuxOnly.
func dropCache(*os.File) error { return errLinuxOnly }

// canPopulate reports whether populate works on this system.
const canPopulate = false

// populate returns errLinuxOnly.
func populate([]byte) error { return errLinuxOnly }

// syncFileSystem returns errLinuxOnly.
func syncFileSystem(*os.File) error { return errLinuxOnly }

// warmMemory does nothing.
func warmMemory(int64) error { return nil }
