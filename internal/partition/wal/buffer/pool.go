package buffer

import (
	"sync"

	"github.com/oncelog/oncelog/internal/basics/invariant"
	"github.com/oncelog/oncelog/internal/basics/wait"
)

// Sizes of the chunks of a Pool: 4, 16, 64 and 256 KiB, 1 MiB. Each written partition needs one,
// so the smallest decides how many a transaction can have without waiting for memory.
const (
	ChunkBytesMin = 4 << 10
	ChunkBytesMax = 1 << 20

	classes = 5
)

// classBytes returns the size of the chunks of a class.
func classBytes(class int) int { return ChunkBytesMin << (2 * class) }

// Pool is plain memory for the buffers of a store, for level fsync: its contents end with the
// process. All its chunks together, in use or kept for reuse, take no more than its limit. It
// is safe for concurrent use.
type Pool struct {
	limit int64 // Set by NewPool.
	freed wait.Signal

	mu      sync.Mutex // leaf, locked once when a chunk is taken and once when it is released
	free    [classes][][]byte
	held    int64 // bytes in use and in free
	inUse   int64
	refused int64
}

// PoolStats has the counters of a Pool.
type PoolStats struct {
	InUse   int64 // bytes of chunks taken
	Held    int64 // InUse, and bytes kept for reuse; never more than Limit
	Limit   int64
	Refused int64 // calls of Take that found no memory, since the start
}

// NewPool returns a pool of at most limit bytes. If that is less than ChunkBytesMin, it never
// provides a chunk.
func NewPool(limit int64) *Pool { return &Pool{limit: limit} }

// ChunkMax implements Source.
func (p *Pool) ChunkMax() int {
	for class := classes - 1; class >= 0; class-- {
		if int64(classBytes(class)) <= p.limit {
			return classBytes(class)
		}
	}
	return 0
}

// Freed implements Source. The signal puts wake-ups off while many goroutines wait, so call its NotifyOwed regularly.
func (p *Pool) Freed() *wait.Signal { return &p.freed }

// crowdedDivisor divides the limit of a pool for the use above which it is crowded.
const crowdedDivisor = 4

// IsCrowded implements Source.
func (p *Pool) IsCrowded() bool { return p.Stats().InUse > p.limit/crowdedDivisor }

// Stats returns the current counters.
func (p *Pool) Stats() PoolStats {
	p.mu.Lock()
	defer p.mu.Unlock()
	return PoolStats{InUse: p.inUse, Held: p.held, Limit: p.limit, Refused: p.refused}
}

// Take implements Source. The chunk has the size that hint suggests, or a smaller one if there
// is less memory.
func (p *Pool) Take(_ Identity, pos, _ int64, size, hint int) *Chunk {
	if mem := p.take(size, hint); mem != nil {
		return new(Chunk).init(p, mem, pos)
	}
	return nil
}

func (p *Pool) take(size, hint int) []byte {
	p.mu.Lock()
	defer p.mu.Unlock()
	for class := classFor(max(size, min(hint, ChunkBytesMax))); class >= 0 && classBytes(class) >= size; class-- {
		if mem := p.takeLocked(class); mem != nil {
			p.inUse += int64(len(mem))
			return mem
		}
	}
	p.refused++
	return nil
}

// classFor returns the smallest class of at least size bytes, or -1.
func classFor(size int) int {
	for class := range classes {
		if classBytes(class) >= size {
			return class
		}
	}
	return -1
}

// takeLocked returns memory of a class that was kept for reuse, or new memory if the limit
// allows it.
func (p *Pool) takeLocked(class int) []byte {
	if n := len(p.free[class]); n > 0 {
		mem := p.free[class][n-1]
		p.free[class][n-1] = nil
		p.free[class] = p.free[class][:n-1]
		return mem
	}
	size := int64(classBytes(class))
	if p.inUse+size > p.limit {
		return nil
	}
	// The limit allows it once memory of other sizes is no longer kept.
	for other := classes - 1; p.held+size > p.limit; {
		n := len(p.free[other])
		if n == 0 {
			other--
			continue
		}
		p.free[other][n-1] = nil
		p.free[other] = p.free[other][:n-1]
		p.held -= int64(classBytes(other))
	}
	p.held += size
	return make([]byte, size)
}

// recycle implements recycler.
func (p *Pool) recycle(c *Chunk) {
	if invariant.Enabled {
		// A reader that still uses the memory gets wrong bytes, which its test notices.
		for i := range c.mem {
			c.mem[i] = poisonByte
		}
	}
	mem := c.mem
	c.mem = nil
	p.keep(mem)
	p.freed.NotifyFor(len(mem) / ChunkBytesMin)
}

func (p *Pool) keep(mem []byte) {
	p.mu.Lock()
	defer p.mu.Unlock()
	class := classFor(len(mem))
	p.free[class] = append(p.free[class], mem)
	p.inUse -= int64(len(mem))
}

// poisonByte fills released memory in tests.
const poisonByte = 0xdb
