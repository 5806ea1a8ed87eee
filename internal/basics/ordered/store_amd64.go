//go:build !race && !purego

package ordered

import (
	"sync/atomic"
	"unsafe"
)

// The processor makes stores visible in the order of the program, and the compiler keeps that order:
// it threads all stores of a function through one chain of memory states. A test looks for a
// violation.

// Int64 stores v in *p.
func Int64(p *atomic.Int64, v int64) { *(*int64)(unsafe.Pointer(p)) = v }

// Uint64 stores v in *p.
func Uint64(p *atomic.Uint64, v uint64) { *(*uint64)(unsafe.Pointer(p)) = v }
