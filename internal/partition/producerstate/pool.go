package producerstate

import "unsafe"

const (
	blockBits = 10
	blockLen  = 1 << blockBits // number of elements in a block
	blockMin  = 8              // initial number of elements in the first block
)

// pool is a dense array of elements without pointers, in blocks that never move. Only the
// first block starts small and is doubled until it is full, so that a table with few
// producers is small. Handles start at 1; 0 means none.
//
// The pool shrinks only at the end. To free an element, the caller moves the last one to
// its place and corrects the references to it.
type pool[T any] struct {
	blocks [][]T
	n      uint32 // elements in use: handles 1…n
}

// at returns the element of a handle. The pointer is valid until the next push.
func (p *pool[T]) at(handle uint32) *T {
	i := handle - 1
	return &p.blocks[i>>blockBits][i&(blockLen-1)]
}

// push adds a zero element and returns its handle.
func (p *pool[T]) push() uint32 {
	i := p.n
	switch block := int(i >> blockBits); {
	case len(p.blocks) == 0:
		p.blocks = append(p.blocks, make([]T, blockMin))
	case block == len(p.blocks):
		p.blocks = append(p.blocks, make([]T, blockLen))
	case block == 0 && int(i) == len(p.blocks[0]):
		grown := make([]T, 2*len(p.blocks[0]))
		copy(grown, p.blocks[0])
		p.blocks[0] = grown
	}
	p.n++
	return p.n
}

// pop removes the last element. It keeps one empty block, so that a table whose size
// varies around a block boundary does not allocate.
func (p *pool[T]) pop() {
	*p.at(p.n) = *new(T)
	p.n--
	used := int(p.n+blockLen-1) >> blockBits
	if spare := used + 1; spare < len(p.blocks) {
		p.blocks[spare] = nil
		p.blocks = p.blocks[:spare]
	}
}

// shrink frees the empty block, and the unused part of a first block that is at most a quarter full.
func (p *pool[T]) shrink() {
	used := max(int(p.n+blockLen-1)>>blockBits, 1)
	if used < len(p.blocks) {
		clear(p.blocks[used:])
		p.blocks = p.blocks[:used]
	}
	if len(p.blocks) != 1 {
		return
	}
	size := len(p.blocks[0])
	for size > blockMin && int(p.n) <= size/4 {
		size /= 2
	}
	if size < len(p.blocks[0]) {
		smaller := make([]T, size)
		copy(smaller, p.blocks[0])
		p.blocks[0] = smaller
	}
}

func (p *pool[T]) bytes() int {
	size := cap(p.blocks) * int(unsafe.Sizeof([]T(nil)))
	for _, b := range p.blocks {
		size += len(b) * int(unsafe.Sizeof(*new(T)))
	}
	return size
}
