package buffer

import (
	"sync"
	"sync/atomic"
)

// chunkList has the chunks of a Buffer. Readers take no lock, and what load has returned never changes. So add
// fills the next unused element of an array, and takeOut replaces the array. It leaves room in the new one, so
// that adding a chunk seldom allocates. The zero value is empty.
type chunkList struct {
	mu    sync.Mutex // leaf: held by add and takeOut
	array atomic.Pointer[chunkArray]
}

// chunkArray has the chunks in elements[:used].
type chunkArray struct {
	elements []*Chunk
	used     atomic.Int32
}

// spareElements is the least room that a new array has.
const spareElements = 8

// newChunkArray returns an empty array for n chunks, with room for more.
func newChunkArray(n int) *chunkArray {
	return &chunkArray{elements: make([]*Chunk, n+max(n, spareElements))}
}

func (a *chunkArray) add(c *Chunk) {
	n := a.used.Load()
	a.elements[n] = c
	a.used.Store(n + 1)
}

// load returns the chunks in the order in which they were added.
func (l *chunkList) load() []*Chunk {
	a := l.array.Load()
	if a == nil {
		return nil
	}
	return a.elements[:a.used.Load()]
}

// add appends a chunk.
func (l *chunkList) add(c *Chunk) {
	l.mu.Lock()
	defer l.mu.Unlock()
	list := l.load()
	if len(list) == cap(list) {
		larger := newChunkArray(len(list))
		copy(larger.elements, list)
		larger.used.Store(int32(len(list)))
		l.array.Store(larger)
	}
	l.array.Load().add(c)
}

// takeOut removes the chunks for which away returns true, and returns them.
func (l *chunkList) takeOut(away func(*Chunk) bool) (out []*Chunk) {
	l.mu.Lock()
	defer l.mu.Unlock()
	list := l.load()
	kept := newChunkArray(len(list))
	out = make([]*Chunk, 0, len(list))
	for _, c := range list {
		if away(c) {
			out = append(out, c)
		} else {
			kept.add(c)
		}
	}
	l.array.Store(kept)
	return out
}
