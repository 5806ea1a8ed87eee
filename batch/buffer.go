package batch

import (
	"sync"
	"sync/atomic"
	"weak"
)

// buffer holds decompressed records, or records that will be compressed. We measured a
// pool that adapts to the sizes in use (bytebufferpool): with a mix of codecs it keeps
// dropping the largest buffers. This pool drops only buffers above bufferKeepMax.
type buffer struct{ b []byte }

var buffers = sync.Pool{New: func() any { return new(buffer) }}

// bufferKeepMax is the largest capacity in bytes that goes back to the pool, so that one
// unusually large batch does not hold its memory forever.
const bufferKeepMax = 8 << 20

func getBuffer() *buffer { return buffers.Get().(*buffer) }

func putBuffer(b *buffer) {
	if b == nil {
		return
	}
	if cap(b.b) <= bufferKeepMax {
		buffers.Put(b)
		return
	}
	last := weak.Make(b)
	lastLarge.Store(&last)
}

// lastLarge is the last buffer that was too large for the pool. It is used again until it is
// collected, so that large batches in a row do not leave one buffer of garbage each.
var lastLarge atomic.Pointer[weak.Pointer[buffer]]

// getLargeBuffer returns a buffer with a capacity of at least n bytes.
func getLargeBuffer(n int) *buffer {
	if last := lastLarge.Swap(nil); last != nil {
		if b := last.Value(); b != nil && n <= cap(b.b) && cap(b.b) <= 2*n {
			return b
		}
	}
	return &buffer{make([]byte, 0, n)}
}

// grow returns dst with capacity for at least n more bytes. It doubles the capacity, so
// that many small steps stay cheap, but exceeds max bytes only if n requires it.
func grow(dst []byte, n, max int) []byte {
	if cap(dst)-len(dst) >= n {
		return dst
	}
	size := len(dst) + n
	if size < max {
		size = min(2*size, max)
	}
	bigger := make([]byte, len(dst), size)
	copy(bigger, dst)
	return bigger
}
