package spool

import (
	"fmt"
	"hash/crc32"

	"github.com/oncelog/oncelog/internal/basics/bufpool"
	"github.com/oncelog/oncelog/internal/vfs"
)

// Queue is a sequence of bytes in a spool, which are read in the order in which they were written. One goroutine at
// a time uses it, and it is not copied after its first use.
type Queue struct {
	spool  *Spool
	file   vfs.File // valid while the queue has blocks
	blocks []block  // all but the last one are full
}

// block is a part of the file.
type block struct {
	index int32
	size  int32
	sum   uint32 // of the encrypted bytes
	nonce uint64
}

func (b *block) pos() int64 { return int64(b.index) * BlockBytes }

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Queue returns an empty queue. The caller closes it.
func (s *Spool) Queue() Queue { return Queue{spool: s} }

// Empty reports whether nothing is left to read.
func (q *Queue) Empty() bool { return len(q.blocks) == 0 }

// Write appends p. After an error, the queue has the first n bytes of p, and can still be used.
func (q *Queue) Write(p []byte) (n int, err error) {
	encrypted := bufpool.Get(min(len(p), BlockBytes))
	defer bufpool.Put(encrypted)
	for n < len(p) {
		if q.Empty() || q.blocks[len(q.blocks)-1].size == BlockBytes {
			file, index, err := q.spool.take()
			if err != nil {
				return n, err
			}
			q.file = file
			q.blocks = append(q.blocks, block{index: index, nonce: q.spool.nonces.Add(1)})
		}
		last := len(q.blocks) - 1
		b := &q.blocks[last]
		part := encrypted.B[:min(len(p)-n, BlockBytes-int(b.size))]
		q.spool.crypt(part, p[n:n+len(part)], b, b.size)
		if _, err := q.file.WriteAt(part, b.pos()+int64(b.size)); err != nil {
			if b.size == 0 {
				q.spool.release(q.blocks[last:])
				q.blocks = q.blocks[:last]
			}
			return n, err
		}
		b.size += int32(len(part))
		b.sum = crc32.Update(b.sum, castagnoli, part)
		n += len(part)
	}
	return n, nil
}

// Next moves the first block to the beginning of p, and returns its size. The queue must not be empty, and p must have
// room for BlockBytes or for all that is left.
func (q *Queue) Next(p []byte) (int, error) {
	b := &q.blocks[0]
	p = p[:b.size]
	if n, err := q.file.ReadAt(p, b.pos()); n < len(p) {
		return 0, fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	if crc32.Checksum(p, castagnoli) != b.sum {
		return 0, fmt.Errorf("%w, in %s", ErrDamaged, q.spool.dir)
	}
	q.spool.crypt(p, p, b, 0)
	q.spool.release(q.blocks[:1])
	q.blocks = q.blocks[1:]
	return len(p), nil
}

// Close drops what is left. The queue can be used again.
func (q *Queue) Close() {
	q.spool.release(q.blocks)
	q.file, q.blocks = nil, nil
}
