// Package bufpool reuses byte buffers of very different sizes. A single bytebufferpool.Pool learns
// the common size and drops larger buffers, so that many small reads or batches make each large
// one allocate. This package has a pool for each power of two.
package bufpool

import (
	"math/bits"

	"github.com/valyala/bytebufferpool"
)

// Buffer has its bytes in the field B, which its user may replace by a larger slice.
type Buffer = bytebufferpool.ByteBuffer

// Buffers from 1<<classMin to 1<<classMax bytes are reused.
const (
	classMin = 9
	classMax = 25
)

// pools[c] has buffers with a capacity of 1<<c.
var pools [classMax + 1]bytebufferpool.Pool

// Get returns a buffer of n bytes with undefined content.
func Get(n int) *Buffer {
	class := bits.Len(uint(max(n, 1<<classMin) - 1))
	if class > classMax {
		return &Buffer{B: make([]byte, n)}
	}
	b := pools[class].Get()
	if cap(b.B) < 1<<class {
		b.B = make([]byte, 1<<class)
	}
	b.B = b.B[:n]
	return b
}

// Put releases a buffer. It does nothing for nil.
func Put(b *Buffer) {
	if b == nil {
		return
	}
	if class := bits.Len(uint(cap(b.B))) - 1; classMin <= class && class <= classMax {
		b.B = b.B[: 1<<class : 1<<class]
		pools[class].Put(b)
	}
}
