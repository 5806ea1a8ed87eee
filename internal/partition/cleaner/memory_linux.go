package cleaner

import (
	"fmt"

	"golang.org/x/sys/unix"
)

// heapMax is the largest block that comes from the heap. Larger ones would stay with the process
// after their use, and raise the size to which the collector lets the heap grow.
const heapMax = 256 << 10

// allocate returns n zero bytes, which take memory only once they are touched. Pass them to release.
// dense asks for huge pages, for a block that is used all over.
func allocate(n int, dense bool) ([]byte, error) {
	if n <= heapMax {
		return make([]byte, n), nil
	}
	b, err := unix.Mmap(-1, 0, n, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
	if err != nil {
		return nil, fmt.Errorf("allocate %d bytes for compaction: %w", n, err)
	}
	if dense {
		_ = unix.Madvise(b, unix.MADV_HUGEPAGE) // without them it is only slower
	}
	return b, nil
}

// release returns a block of allocate to the system. It accepts nil.
func release(b []byte) {
	if cap(b) > heapMax {
		_ = unix.Munmap(b[:cap(b)]) // fails only for what is no mapping
	}
}
