package buffer

import (
	"sync/atomic"

	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/internal/storage"
)

// Identity identifies the segment that the bytes of a chunk belong to.
type Identity = storage.SlotIdentity

// Source provides the memory of chunks: a Pool or Slots. It is safe for concurrent use by all
// buffers of a store.
type Source interface {
	// Take returns a chunk for the bytes of segment id from position pos on. The first batch
	// has size bytes and the base offset offset, and fits into the chunk. hint is how many
	// bytes are likely to follow soon. Take never waits: it returns nil, and counts the
	// refusal, if there is no memory now.
	Take(id Identity, pos, offset int64, size, hint int) *Chunk
	// IsCrowded reports whether memory is so scarce that a chunk should have little empty room.
	IsCrowded() bool
	// ChunkMax returns the largest size for which Take can ever return a chunk.
	ChunkMax() int
	// Freed returns the signal that reports each release of memory.
	Freed() *wait.Signal
}

// Chunk is a contiguous part of a segment, from position start on. One appender fills it from
// front to back. A Chunk belongs to one use of its memory and is never reused, so a stale
// pointer to it cannot be pinned.
//
// Pins and memory order. refs counts the buffer's list of chunks as one, and each reader that
// copies. A pin raises refs only from above 0. The appender copies a batch and then stores
// filled, so a reader that loads filled sees those bytes. A reader copies and then lowers
// refs. Only the goroutine that lowers refs to 0 returns the memory to its source, which takes
// the lock that the next user of the memory takes too. So everything that a reader loaded, it
// loaded before any byte of the next use was stored. This needs acquire and release only,
// which all operations of sync/atomic have, on arm64 as well. To copy first and check
// afterwards that the chunk was still in use would be wrong: plain loads may be delayed beyond
// an atomic load after them.
type Chunk struct {
	// Set by Take.
	start    int64
	mem      []byte // nil once released; read it only while the chunk is pinned
	size     int    // of mem
	recycler recycler
	slot     *slot // if the memory is in a mapped file, otherwise nil

	batches int // number of batches; appender only

	filled  atomic.Int64 // bytes that readers may see; mem[:filled] does not change any more
	written atomic.Int64 // bytes from the front that are in the file
	closed  atomic.Bool  // nothing more is put
	refs    atomic.Int64 // 0: released for good
}

// recycler takes back the memory of a chunk that no reader can pin any more.
type recycler interface {
	recycle(c *Chunk)
}

// init prepares a zero Chunk. It has one reference then, that of the buffer's list.
func (c *Chunk) init(h recycler, mem []byte, start int64) *Chunk {
	c.start = start
	c.mem, c.size = mem, len(mem)
	c.recycler = h
	c.refs.Store(1)
	return c
}

// end returns the position after the last byte that readers may see.
func (c *Chunk) end() int64 { return c.start + c.filled.Load() }

// room returns the size of the largest batch that can be put. Appender only.
func (c *Chunk) room() int {
	room := c.size - int(c.filled.Load())
	if c.slot != nil {
		room -= (c.batches + 1) * descriptorSize
	}
	return max(room, 0)
}

// pin keeps the memory in place until unpin. It returns false if the memory was released.
func (c *Chunk) pin() bool {
	for {
		n := c.refs.Load()
		if n == 0 {
			return false
		}
		if c.refs.CompareAndSwap(n, n+1) {
			return true
		}
	}
}

func (c *Chunk) unpin() {
	if c.refs.Add(-1) == 0 {
		c.recycler.recycle(c)
	}
}

// drained reports whether the chunk is closed and all its bytes are in the file.
func (c *Chunk) drained() bool {
	return c.closed.Load() && c.written.Load() == c.filled.Load()
}

// drop ends the use of the chunk by the buffer, which has removed it from its list before. In
// the mapped file the slot is free from now on; its memory is reused only after the last
// reader has unpinned it.
func (c *Chunk) drop() {
	if c.slot != nil {
		c.slot.slots.free(c.slot)
	}
	c.unpin()
}
