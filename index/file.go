package index

import (
	"encoding/binary"
	"math/bits"
	"slices"
	"sync/atomic"
)

// The memory form has chunks of 16, 32, 64 … 4096, 4096, 4096 … entries. The first ones
// are small, and none is so large that allocating it delays an append.
const (
	chunkBitsMin = 4
	chunkBitsMax = 12
)

// file is a list of entries of fixed size. It has growing chunks, or is a view over the
// caller's bytes.
//
// One goroutine appends while any number read, without a lock. The writer fills the slot
// after the last entry and stores n last. If the slot is in a new chunk, it stores a new
// directory before that. A reader loads n first and reads only entries below it. Stores
// and loads of n are atomic. Everything that the writer did before its store of n
// therefore happens before the reads that follow the load: the reader finds the bytes of
// the entries, and a directory with their chunk. The reader may load a newer directory,
// which has the same chunks at the same places, because chunks never move and entries
// below n are never written again.
type file struct {
	// Immutable after creation.
	entrySize int
	sealed    bool
	view      []byte // sealed: the entries, possibly followed by a torn one

	// Invariant: the directory has a chunk for every entry below n.
	n         atomic.Int64             // number of entries that readers may read
	directory atomic.Pointer[[][]byte] // memory form: the chunks; nil: none yet
}

// seal turns an empty file into a view over the complete entries of b.
func (f *file) seal(b []byte) {
	f.sealed = true
	f.view = b
	f.n.Store(int64(len(b) / f.entrySize))
}

// share makes an empty file begin with the first n entries of another one in memory form. It copies only the
// last chunk, because the full chunks are never written again.
func (f *file) share(from *file, n int) {
	if n == 0 {
		return
	}
	full, rest := locate(n)
	theirs := *from.directory.Load()
	chunks := slices.Clone(theirs[:full])
	if rest > 0 {
		last := make([]byte, len(theirs[full]))
		copy(last, theirs[full][:rest*f.entrySize])
		chunks = append(chunks, last)
	}
	f.directory.Store(&chunks)
	f.n.Store(int64(n))
}

// len returns the number of entries that the caller may read.
func (f *file) len() int { return int(f.n.Load()) }

// entry returns the bytes of entry i, which must be below a length that was loaded
// before.
func (f *file) entry(i int) []byte {
	if f.sealed {
		return f.view[i*f.entrySize : (i+1)*f.entrySize]
	}
	k, j := locate(i)
	chunk := (*f.directory.Load())[k]
	return chunk[j*f.entrySize : (j+1)*f.entrySize]
}

// locate returns the chunk of entry i and its place in that chunk. The highest bit of i
// plus the size of the first chunk determines the chunk.
func locate(i int) (chunk, place int) {
	x := uint(i) + 1<<chunkBitsMin
	if x >= 1<<chunkBitsMax {
		return int(x>>chunkBitsMax) + chunkBitsMax - chunkBitsMin - 1, int(x & (1<<chunkBitsMax - 1))
	}
	k := bits.Len(x) - 1 - chunkBitsMin
	return k, int(x - 1<<(k+chunkBitsMin))
}

// slot returns the bytes of the next entry, which readers do not see until publish. Only
// the writer may call it.
func (f *file) slot() []byte {
	k, j := locate(f.len())
	var chunks [][]byte
	if d := f.directory.Load(); d != nil {
		chunks = *d
	}
	if k == len(chunks) {
		// A reader may be using the old directory, so copy it instead of extending it.
		larger := make([][]byte, k+1)
		copy(larger, chunks)
		larger[k] = make([]byte, f.entrySize<<min(k+chunkBitsMin, chunkBitsMax))
		f.directory.Store(&larger)
		chunks = larger
	}
	return chunks[k][j*f.entrySize : (j+1)*f.entrySize]
}

// publish makes the entry in the slot visible to readers. Only the writer may call it.
func (f *file) publish() { f.n.Add(1) }

// appendTo appends the bytes of the entries [from, len) to dst.
func (f *file) appendTo(dst []byte, from int) []byte {
	n := f.len()
	if from >= n {
		return dst
	}
	if f.sealed {
		return append(dst, f.view[from*f.entrySize:n*f.entrySize]...)
	}
	chunks := *f.directory.Load()
	for from < n {
		k, j := locate(from)
		end := min(len(chunks[k]), (j+n-from)*f.entrySize)
		dst = append(dst, chunks[k][j*f.entrySize:end]...)
		from += end/f.entrySize - j
	}
	return dst
}

// searchInt32 returns the first of n entries whose 32-bit number at byte field is at
// least target, or n if there is none.
func (f *file) searchInt32(n, field int, target int64) int {
	lo, hi := 0, n
	for lo < hi {
		mid := int(uint(lo+hi) >> 1)
		if int64(int32(binary.BigEndian.Uint32(f.entry(mid)[field:]))) < target {
			lo = mid + 1
		} else {
			hi = mid
		}
	}
	return lo
}

// searchInt64 does the same as searchInt32 for a 64-bit number.
func (f *file) searchInt64(n, field int, target int64) int {
	lo, hi := 0, n
	for lo < hi {
		mid := int(uint(lo+hi) >> 1)
		if int64(binary.BigEndian.Uint64(f.entry(mid)[field:])) < target {
			lo = mid + 1
		} else {
			hi = mid
		}
	}
	return lo
}

// relative returns offset relative to base, as it is stored, or false if it does not fit.
func relative(base, offset int64) (int32, bool) {
	r := offset - base
	if offset < base || r < 0 || r > 1<<31-1 {
		return 0, false
	}
	return int32(r), true
}
