package oncelog

import "github.com/oncelog/oncelog/batch"

// recordCopies makes copies for a caller that gets its records one by one, and may keep them. An allocation for each
// would take longer than the rest of a pipeline's work. So the records are taken from rows, and their keys, values and
// headers from blocks. Both start small, so that a single record gets no more than it needs. The zero value is ready
// to use.
type recordCopies struct {
	row      []Record
	taken    int // of row
	block    []byte
	used     int // of block
	rowBytes int // of the blocks that were allocated for row
}

// Limits of a row, all of which the caller keeps alive with one of its records.
const (
	rowRecordsMax = 32
	rowBytesMax   = 2 * ownedBlockBytesMax
)

// next returns a copy of a record.
func (c *recordCopies) next(tp *TopicPartition, from *batch.Record) *Record {
	if c.taken == len(c.row) || from.Size > len(c.block)-c.used {
		if from.Size > ownedBlockBytesMax {
			large := Record{TopicPartition: *tp}
			large.set(from)
			return large.Clone()
		}
		c.makeRoom(from.Size)
	}
	r := &c.row[c.taken]
	c.taken++
	r.Offset = from.Offset
	r.Timestamp = from.Timestamp
	r.TopicPartition = *tp
	if from.Headers.Len() > 0 {
		c.copyHeaders(r, from)
	}
	if from.Key != nil {
		c.copyTo(&r.Key, from.Key)
	}
	if from.Value != nil {
		c.copyTo(&r.Value, from.Value)
	}
	return r
}

// copyTo sets a field to a copy in the block. The copying comes last, so that no register must be saved for it.
func (c *recordCopies) copyTo(field *[]byte, from []byte) {
	start, end := c.used, c.used+len(from)
	to := c.block[start:end:end]
	c.used = end
	*field = to
	copy(to, from)
}

func (c *recordCopies) copyHeaders(r *Record, from *batch.Record) {
	var extended []byte
	r.Headers, extended = from.Headers.CloneTo(c.block[:c.used])
	c.used = len(extended)
}

// makeRoom allocates what is lacking for a record of a size.
func (c *recordCopies) makeRoom(size int) {
	if size > len(c.block)-c.used {
		limit := ownedBlockBytesMax - ownedBlockBytesMax%size // Records of equal size then leave nothing unused.
		c.block = make([]byte, min(max(2*len(c.block), size), limit))
		c.used = 0
		c.rowBytes += len(c.block)
	}
	if c.taken == len(c.row) || c.rowBytes > rowBytesMax {
		c.row = make([]Record, min(max(2*c.taken, 1), rowRecordsMax))
		c.taken = 0
		c.rowBytes = 0
	}
}
