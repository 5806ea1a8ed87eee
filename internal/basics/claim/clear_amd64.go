//go:build !purego && !race

package claim

import (
	"sync/atomic"
	"unsafe"
)

// This does not compile if the type has more than the four bytes that the assembly clears.
const _ = 4 - unsafe.Sizeof(atomic.Uint32{})

// clearInOrder stores 0 after all earlier loads and stores.
//
//go:noescape
func clearInOrder(p *atomic.Uint32)
