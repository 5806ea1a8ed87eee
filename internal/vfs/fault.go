package vfs

import (
	"errors"
	"fmt"
	"runtime"
	"runtime/debug"
)

// ErrFault: the memory of a mapping could not be read or written, because its file became
// shorter, its device failed, or, for a write, the device is full.
var ErrFault = errors.New("oncelog: fault on a mapped file")

// ExpectFault and CatchFault must surround every access to the memory of a mapping. An
// access that fails would otherwise end the process with a signal. Between the two it
// results in an error:
//
//	func first(m vfs.Mapping) (b byte, err error) {
//		defer vfs.CatchFault(vfs.ExpectFault(), &err)
//		return m.Bytes()[0], nil
//	}
//
// A failed function may have stored a part of its data. Other panics are not caught. Both
// calls together take a few nanoseconds and allocate nothing.
func ExpectFault() (before bool) { return debug.SetPanicOnFault(true) }

// IsFaultExpected reports whether the goroutine is in such a section, so that bytes which it was
// given may be mapped.
func IsFaultExpected() bool {
	before := debug.SetPanicOnFault(true)
	debug.SetPanicOnFault(before)
	return before
}

// CatchFault ends the section that ExpectFault began. It must be deferred directly. The
// error that it stores wraps ErrFault.
func CatchFault(before bool, err *error) {
	debug.SetPanicOnFault(before)
	cause := recover()
	if cause == nil {
		return
	}
	fault, ok := cause.(interface {
		runtime.Error
		Addr() uintptr
	})
	if !ok {
		panic(cause)
	}
	*err = fmt.Errorf("%w: %w", ErrFault, fault)
}
