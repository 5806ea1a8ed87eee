package batch

import (
	"sync/atomic"
	"weak"

	"github.com/valyala/bytebufferpool"

	"github.com/oncelog/oncelog/internal/basics/poison"
	"github.com/oncelog/oncelog/internal/basics/spill"
)

// buffer holds decompressed records, or records that will be compressed. The zero value has no
// memory.
type buffer struct {
	*bytebufferpool.ByteBuffer
	pool *bytebufferpool.Pool
	room int         // capacity that its codec needs; 0: its length
	loan *spill.Loan // of a buffer from borrowed; may be nil
}

// scratch has the buffers for one use. A pool learns the usual size, and drops buffers that are
// larger than 95 % of those it sees. So each use has its own, one for small batches and one for
// large ones.
type scratch struct {
	_     [0]atomic.Int64 // A pool has 64-bit counters, which 32-bit systems do not align by themselves.
	small bytebufferpool.Pool
	_     [0]atomic.Int64
	large bytebufferpool.Pool
}

// smallMax is the size of the largest input that counts as small, in bytes.
const smallMax = 16 << 10

// The uses of buffers. Codecs differ in the room that they need behind their output.
var (
	building  scratch
	unpacking [attrCodec + 1]scratch
)

// get returns an empty buffer for an input of about n bytes.
func (s *scratch) get(n int) buffer {
	pool := &s.small
	if n > smallMax {
		pool = &s.large
	}
	return buffer{ByteBuffer: pool.Get(), pool: pool}
}

// bufferKeepMax is the largest capacity in bytes that goes back to a pool, so that one
// unusually large batch does not hold its memory forever.
const bufferKeepMax = 8 << 20

// release gives the memory back, if there is any.
func (b buffer) release() {
	mapped := b.loan.Mapped() != nil
	b.loan.End()
	if poison.IsEnabled && b.ByteBuffer != nil && !mapped {
		poison.Overwrite(b.B)
	}
	switch {
	case b.ByteBuffer == nil, mapped:
	case cap(b.B) <= bufferKeepMax:
		b.B = b.B[:min(max(len(b.B), b.room), cap(b.B))] // the pool learns from the length
		b.pool.Put(b.ByteBuffer)
	default:
		last := weak.Make(b.ByteBuffer)
		lastLarge.Store(&last)
	}
}

// lastLarge is the last buffer that was too large for a pool. It is used again until it is
// collected, so that large batches in a row do not leave one buffer of garbage each.
var lastLarge atomic.Pointer[weak.Pointer[bytebufferpool.ByteBuffer]]

// enlarged releases b, and returns a buffer with a capacity of at least n bytes.
func (b buffer) enlarged(n int) buffer {
	larger := buffer{pool: b.pool}
	if last := lastLarge.Swap(nil); last != nil {
		larger.ByteBuffer = last.Value()
	}
	if larger.ByteBuffer == nil || cap(larger.B) < n || cap(larger.B) > 2*n {
		larger.ByteBuffer = &bytebufferpool.ByteBuffer{B: make([]byte, 0, n)}
	}
	b.release()
	return larger
}

// borrowed is enlarged for decompressed records. If the process has no memory for a large buffer, the buffer is in a
// file. If no file can be created either, it takes the memory all the same, because callers would take an error for
// damage of the batch.
func (b buffer) borrowed(n int) buffer {
	if n <= bufferKeepMax {
		return b.enlarged(n)
	}
	b.release()
	larger := buffer{pool: b.pool}
	loan, _ := spill.Take(n)
	if mapped := loan.Mapped(); mapped != nil {
		larger.ByteBuffer = &bytebufferpool.ByteBuffer{B: mapped[:0]}
	} else {
		larger = larger.enlarged(n)
	}
	larger.loan = loan
	return larger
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
