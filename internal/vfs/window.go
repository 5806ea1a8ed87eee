package vfs

import (
	"encoding/binary"
	"errors"
	"fmt"
	"runtime"
	"runtime/debug"
	"unsafe"
)

// Window is a read-only mapping of a part of a file. It may reach beyond the end of the file, so
// that the file can grow into it. It needs no descriptor. Access its memory under ExpectFault.
type Window interface {
	// Load returns n bytes from position pos of the file, which must be in the window. They are
	// valid until Close. Load returns ErrCold unless they are in memory, so that an access does not
	// wait for the device. It allocates nothing.
	Load(pos, n int64) ([]byte, error)
	// Close unmaps the window. No other method may run meanwhile.
	Close() error
}

// ErrCold: the bytes are not in the page cache, or not in the file. ReadAt reads them.
var ErrCold = errors.New("not in memory")

// WindowAlign divides the position of every window. No machine has larger pages.
const WindowAlign = 64 << 10

// OpenWindow maps size bytes of a file from pos on. It returns errors.ErrUnsupported if the file
// has no method of that name, if its file system has other rules for mappings than a local disk, or
// if the kernel hides from this process which of its pages are in memory.
func OpenWindow(f File, pos, size int64) (Window, error) {
	if w, ok := f.(windowOpener); ok {
		return w.OpenWindow(pos, size)
	}
	return nil, errors.ErrUnsupported
}

// CatchFaultIn does the same as CatchFault for faults in b only. It is for sections that call
// functions of the program, whose own faults must not become errors.
func CatchFaultIn(before bool, b []byte, err *error) {
	debug.SetPanicOnFault(before)
	cause := recover()
	if cause == nil {
		return
	}
	fault, ok := cause.(interface {
		runtime.Error
		Addr() uintptr
	})
	start := uintptr(unsafe.Pointer(unsafe.SliceData(b)))
	if !ok || fault.Addr() < start&^(pageSize-1) || fault.Addr() > (start+uintptr(len(b))-1)|(pageSize-1) {
		panic(cause)
	}
	*err = fmt.Errorf("%w at address %#x", ErrFault, fault.Addr())
}

// Witness notices that a file was cut under mapped bytes. The rest of the page in which the file
// ends then reads as zeros, without a fault. A Witness is the last byte that is not zero: after a
// cut that changes any of the bytes, it is zero or faults. The zero value notices nothing.
type Witness struct{ last *byte }

// WitnessOf returns the witness of b. Call it under ExpectFault.
func WitnessOf(b []byte) Witness {
	for len(b) >= 8 && binary.LittleEndian.Uint64(b[len(b)-8:]) == 0 {
		b = b[:len(b)-8]
	}
	for i := len(b) - 1; i >= 0; i-- {
		if b[i] != 0 {
			return Witness{&b[i]}
		}
	}
	return Witness{}
}

// Check returns ErrFault if the bytes were cut. Call it under ExpectFault.
func (w Witness) Check() error {
	if w.last != nil && *w.last == 0 {
		return ErrFault
	}
	return nil
}
