package buffer

import (
	"encoding/binary"
	"sync/atomic"
	"unsafe"

	"github.com/oncelog/oncelog/internal/basics/invariant"
)

// slot is one slot of the mapped file, for as long as the file is mapped. Only the chunk that
// has the slot uses its memory.
type slot struct {
	// Set by OpenSlots.
	slots     *Slots
	number    int
	block     []byte         // the header
	area      []byte         // data from the front, descriptors from the back
	published *atomic.Uint64 // in block: number of batches << 32 | bytes of data

	// stale is staleHeader or staleAll if the device may have an earlier state of the slot.
	// Sync clears it.
	stale atomic.Int32

	header slotHeader // as in block; used by the chunk that has the slot
	spare  []Chunk    // for the next uses of the slot; used by Take
	missed missed     // guarded by Slots.mu
	kept   bool       // in use until the next recovery; guarded by Slots.mu
	idle   bool       // kept, and no longer read; guarded by Slots.mu

	erasable bool // may have batches from before the last Erase; guarded by Slots.mu
}

const (
	staleHeader = 1
	staleAll    = 2 // data and descriptors too
)

// batchRoom returns the size of the largest batch that fits into a slot of so many bytes.
func batchRoom(slotBytes int64) int64 { return slotBytes - blockBytes - descriptorSize }

// newSlot returns slot n; mem is its part of the mapping.
func newSlot(s *Slots, n int, mem []byte) *slot {
	return &slot{
		slots: s, number: n,
		block:     mem[:blockBytes:blockBytes],
		area:      mem[blockBytes:],
		published: (*atomic.Uint64)(unsafe.Pointer(&mem[posPublished])),
	}
}

// chunksAllocated is the number of chunks that a slot allocates at once. One large batch can fill a slot, and it
// must not cost an allocation.
const chunksAllocated = 16

// newChunk returns the chunk of a new use of the slot, which begins at position pos.
func (s *slot) newChunk(pos int64) *Chunk {
	if len(s.spare) == 0 {
		s.spare = make([]Chunk, chunksAllocated)
	}
	c := s.spare[0].init(s.slots, s.area, pos)
	s.spare = s.spare[1:]
	c.slot = s
	return c
}

// publishedWord packs the number of batches and their size into one word. So the two agree, at
// whichever instruction the process ends.
func publishedWord(batches, size int) uint64 { return uint64(batches)<<32 | uint64(size) }

// loadWord reads such a word from a file. All machines that this program runs on are little
// endian.
func loadWord(b []byte) uint64 { return binary.LittleEndian.Uint64(b) }

func splitWord(w uint64) (batches, size int64) { return int64(w >> 32), int64(w & (1<<32 - 1)) }

// take assigns the slot to a segment. It clears the published word first: if the process ends
// after that, the slot is still free, and if it ends after the first copy of the header, the
// slot is empty.
func (s *slot) take(h slotHeader) {
	s.published.Store(0)
	s.writeHeader(h)
}

// free records in the file that the slot has nothing.
func (s *slot) free() {
	s.writeHeader(slotHeader{sequence: s.slots.sequence.Add(1), state: stateFree, slot: s.number})
}

func (s *slot) writeHeader(h slotHeader) {
	s.header = h
	h.encode(s.block[posHeaderA:])
	h.encode(s.block[posHeaderB:])
	s.markStale(staleHeader)
}

func (s *slot) markStale(what int32) {
	for {
		old := s.stale.Load()
		if old >= what || s.stale.CompareAndSwap(old, what) {
			return
		}
	}
}

// place returns the place of batch index, which begins after from bytes of data.
func (s *slot) place(index, from int) place {
	return place{generation: s.header.generation, index: index, pos: s.header.pos + int64(from)}
}

// cut keeps the first size bytes of data. n is the number of batches before.
func (s *slot) cut(size, n int) {
	kept, end := 0, 0
	for kept < n && end < size {
		end += descriptorBytes(descriptorAt(s.area, kept))
		kept++
	}
	if end != size {
		invariant.Check(false, "cut after %d bytes, where no batch ends", size)
	}
	s.published.Store(publishedWord(kept, size))
	for i := kept; i < n; i++ {
		clear(descriptorAt(s.area, i))
	}
	s.markStale(staleAll)
}

// keep reserves the slot, with its data, until the next recovery.
func (s *slot) keep() {
	s.slots.mu.Lock()
	defer s.slots.mu.Unlock()
	s.kept = true
}
