package bufpool

import (
	"sync"
	"weak"
)

// BlockBytes is the size of a Block. Larger reads are not faster, because copy and checksum are the limit.
const BlockBytes = 1 << 20

// Block is the buffer for reading or copying a file from front to back.
type Block [BlockBytes]byte

// blocks has the idle blocks until the next garbage collection. A sync.Pool would keep one for each processor, which
// on a large server is more than a small container has.
var blocks struct {
	mu   sync.Mutex // leaf
	idle []weak.Pointer[Block]
}

// GetBlock returns a block with undefined content.
func GetBlock() *Block {
	if b := takeIdleBlock(); b != nil {
		return b
	}
	return new(Block)
}

func takeIdleBlock() (b *Block) {
	blocks.mu.Lock()
	defer blocks.mu.Unlock()
	for b == nil && len(blocks.idle) > 0 {
		last := len(blocks.idle) - 1
		b = blocks.idle[last].Value()
		blocks.idle = blocks.idle[:last]
	}
	return b
}

// PutBlock releases a block.
func PutBlock(b *Block) {
	idle := weak.Make(b)
	blocks.mu.Lock()
	defer blocks.mu.Unlock()
	blocks.idle = append(blocks.idle, idle)
}
