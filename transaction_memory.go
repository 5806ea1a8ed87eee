package oncelog

import "github.com/oncelog/oncelog/internal/basics/bufpool"

// firstBatches has the memory for a transaction's first batch in each partition. Most of these batches are small, so
// an allocation and a pool would cost a tenth of their work. It is guarded as Producer.used is.
type firstBatches struct {
	// unused is the rest of the last allocation. It ends with the transaction, because the batches that were allocated
	// together keep each other's logs in memory.
	unused []sent
	// buffers has those of the last transaction.
	buffers []*bufpool.Buffer
}

const (
	batchesTogetherMax = 16      // in one allocation; an Ack that a program keeps holds them all
	spareBytesMax      = 1 << 10 // of a buffer that waits for the next transaction
	sparesMax          = 128
)

// take returns a zero batch for a transaction that has n partitions so far, and a buffer or nil.
func (f *firstBatches) take(n int) (s *sent, buffer *bufpool.Buffer) {
	if last := len(f.buffers) - 1; last >= 0 {
		buffer = f.buffers[last]
		f.buffers[last] = nil
		f.buffers = f.buffers[:last]
	}
	if n < batchesTogetherMax/2 {
		return new(sent), buffer
	}
	if len(f.unused) == 0 {
		f.unused = make([]sent, min(n/2, batchesTogetherMax))
	}
	s = &f.unused[0]
	f.unused = f.unused[1:]
	return s, buffer
}

// keep keeps a buffer, which may be nil, for the next transaction.
func (f *firstBatches) keep(buffer *bufpool.Buffer) {
	if buffer != nil && len(f.buffers) < sparesMax {
		f.buffers = append(f.buffers, buffer)
	} else {
		bufpool.Put(buffer)
	}
}

// release gives the buffers back to the pool, for the next producer.
func (f *firstBatches) release() {
	for _, buffer := range f.buffers {
		bufpool.Put(buffer)
	}
	f.buffers = nil
}
