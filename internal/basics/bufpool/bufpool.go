// Package bufpool reuses byte buffers of very different sizes. It has a pool for each class of
// sizes, four for each power of two, so a buffer from Get is at most a quarter larger than requested.
package bufpool

import (
	"math/bits"
	"sync"
)

// Buffer has its bytes in B, which its user may replace by a larger slice.
type Buffer struct{ B []byte }

// Buffers of these capacities are reused.
const (
	bytesMin = 512
	bytesMax = 32 << 20
)

var pools = make([]sync.Pool, classOf(bytesMax)+1)

// capacity returns the capacity of the buffers of a class: 4, 5, 6, 7, 8, 10, 12, 14, 16, 20 …
func capacity(class int) int { return (4 + class%4) << (class / 4) }

// classOf returns the largest class with a capacity of at most n, which is at least 4.
func classOf(n int) int {
	shift := bits.Len(uint(n)) - 3
	return 4*shift + n>>shift - 4
}

// Get returns a buffer of n bytes with undefined content.
func Get(n int) *Buffer { return GetWithin(n, 0) }

// GetWithin is Get, but reuses a larger buffer of up to limit bytes before it allocates one.
func GetWithin(n, limit int) *Buffer {
	if n > bytesMax {
		return &Buffer{make([]byte, n)}
	}
	class := classOf(max(n, bytesMin)-1) + 1
	b, ok := pools[class].Get().(*Buffer)
	for larger := class + 1; !ok && capacity(larger) <= min(limit, bytesMax); larger++ {
		b, ok = pools[larger].Get().(*Buffer)
	}
	if !ok {
		return &Buffer{make([]byte, n, capacity(class))}
	}
	b.B = b.B[:n]
	return b
}

// Put releases a buffer. It does nothing for nil.
func Put(b *Buffer) {
	if b != nil && bytesMin <= cap(b.B) && cap(b.B) <= bytesMax {
		class := classOf(cap(b.B))
		b.B = b.B[:0:capacity(class)]
		pools[class].Put(b)
	}
}
