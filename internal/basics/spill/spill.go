// Package spill bounds the memory of large temporary buffers, such as that of a decompressed batch. A buffer that
// does not fit into the bound is a mapping of a file without a name. Its pages belong to the page cache, so the
// kernel can write them to the disk instead of killing the process.
//
// A broker refuses batches that are too large for its memory. But its store may have such batches from a time when
// it had more memory, and the cleaner, searches by time and share groups must still read them. Decoding them as
// streams would not bound the memory, because snappy and zstd can refer back to the start of the batch.
//
// A mapping reports a failed disk in two ways. An access may fault, also on a full disk that copies on write, so Guard
// or vfs.CatchFault must surround it. And a page whose write-back has failed may later be read with other bytes, so
// a caller checks Loan.Err before it stores anything that it has made from the buffer.
//
// The bound belongs to the process, as its memory limit does. Only the broker command sets one.
package spill

import (
	"fmt"
	"os"
	"runtime/debug"
	"sync/atomic"
	"unsafe"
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
	file   *os.File // of mapped
	failed error    // The kernel reports a failure only once.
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
	mapped, file, err := mapFile(b.dir, n)
	if err != nil {
		return nil, fmt.Errorf("create a temporary file of %d bytes in %s for a batch that does not fit into memory: %w", n, b.dir, err)
	}
	return &Loan{from: b, mapped: mapped, file: file}, nil
}

// Mapped returns the buffer if it is in a file. If it returns nil, the caller allocates the buffer.
func (l *Loan) Mapped() []byte {
	if l == nil {
		return nil
	}
	return l.mapped
}

// Guard calls use, and returns an error if an access to the mapped buffer faults, or the error of Err.
func (l *Loan) Guard(use func()) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		cause := recover()
		if cause == nil {
			return
		}
		fault, ok := cause.(interface{ Addr() uintptr })
		if !ok || !l.contains(fault.Addr()) {
			panic(cause)
		}
		err = fmt.Errorf("a temporary file in %s cannot be read or written, because its disk is full or has failed", l.from.dir)
	}()
	use()
	return l.Err()
}

func (l *Loan) contains(address uintptr) bool {
	start := uintptr(unsafe.Pointer(unsafe.SliceData(l.Mapped())))
	return address >= start && address-start < uintptr(len(l.Mapped()))
}

// Err returns an error if the disk has lost bytes of the buffer, so that what was read from it so far may be wrong.
func (l *Loan) Err() error {
	if l == nil {
		return nil
	}
	if l.failed == nil && l.file != nil {
		if err := writeBackErr(l.file); err != nil {
			l.failed = fmt.Errorf("write a temporary file in %s for a batch that does not fit into memory: %w", l.from.dir, err)
		}
	}
	return l.failed
}

// End ends the loan. Any later access to a mapped buffer crashes the process. A second call does nothing.
func (l *Loan) End() {
	if l == nil {
		return
	}
	l.from.used.Add(-l.bytes)
	if l.mapped != nil {
		unmap(l.mapped, l.file)
	}
	l.bytes, l.mapped, l.file = 0, nil, nil
}
