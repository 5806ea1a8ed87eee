// Package spill bounds the memory of large temporary buffers, such as that of a decompressed batch. A buffer that
// does not fit into the bound is a mapping of a file without a name. Its pages belong to the page cache, so the
// kernel can write them to the disk instead of killing the process.
//
// A broker refuses batches that are too large for its memory. But its store may have such batches from a time when
// it had more memory, and the cleaner, searches by time and share groups must still read them. Decoding them as
// streams would not bound the memory, because snappy and zstd can refer back to the start of the batch.
//
// The bound belongs to the process, as its memory limit does. Only the broker command sets one.
package spill

import (
	"fmt"
	"sync/atomic"
)

// bound is the state of one call of Limit.
type bound struct {
	dir      string
	bytesMax int64
	used     atomic.Int64
}

var current atomic.Pointer[bound]

// Limit allows large buffers bytesMax bytes of memory together, and puts further ones into files in dir. It returns
// the function that ends the limit.
func Limit(dir string, bytesMax int64) (undo func()) {
	before := current.Swap(&bound{dir: dir, bytesMax: bytesMax})
	return func() { current.Store(before) }
}

// Loan is the right to one large buffer. It is not safe for concurrent use. A nil Loan allows memory.
type Loan struct {
	from   *bound
	bytes  int64 // that count as memory
	mapped []byte
}

// Take returns a loan for a buffer of n bytes. It returns nil if there is no limit, and an error if the buffer needs
// a file that cannot be created.
func Take(n int) (*Loan, error) {
	b := current.Load()
	if b == nil {
		return nil, nil
	}
	if b.used.Add(int64(n)) <= b.bytesMax {
		return &Loan{from: b, bytes: int64(n)}, nil
	}
	b.used.Add(-int64(n))
	mapped, err := mapFile(b.dir, n)
	if err != nil {
		return nil, fmt.Errorf("create a temporary file of %d bytes in %s for a batch that does not fit into memory: %w", n, b.dir, err)
	}
	return &Loan{from: b, mapped: mapped}, nil
}

// Mapped returns the buffer if it is in a file. If it returns nil, the caller allocates the buffer.
func (l *Loan) Mapped() []byte {
	if l == nil {
		return nil
	}
	return l.mapped
}

// End ends the loan. Any later access to a mapped buffer crashes the process. A second call does nothing.
func (l *Loan) End() {
	if l == nil {
		return
	}
	l.from.used.Add(-l.bytes)
	if l.mapped != nil {
		unmap(l.mapped)
	}
	l.bytes, l.mapped = 0, nil
}
