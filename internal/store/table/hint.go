package table

import (
	"encoding/binary"
	"slices"
	"sync"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/crc32c"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/log"
)

// hint lets a lookup read its record alone. It is never trusted, so nothing has to keep it up to date. If the bytes at pos
// do not have the checksum, the lookup reads the batch by its offset. Only that read finds a deletion or reports damage.
//
// The checksum is taken from a batch that was just verified. It begins with the serial number of the segment, because the
// cleaner could move a value that contains a copy of a deleted record to that record's position. The zero value is no hint.
type hint struct{ pos, sum uint32 }

// hintBytesMax is the size of the largest record with a hint. It also limits the read after a wrong length.
const hintBytesMax = 64 << 10

// origin says where a batch ends.
type origin struct {
	serial uint32 // of its segment
	end    int64
}

// originOf returns the origin of the last batch of a read.
func originOf(f *log.Fetched) origin {
	serial, end := owner.Inside(f).Origin()
	return origin{serial, end}
}

// hintOf returns the hint for the current record of the batch.
func (o origin) hintOf(b batch.Batch, records *batch.Records) hint {
	if !canHaveHint(b, records.Record()) {
		return hint{}
	}
	record, following := owner.Inside(records).Encoded()
	pos := o.end - int64(following+len(record))
	return hint{uint32(pos), crc32c.Update(o.serial, record)}
}

func canHaveHint(b batch.Batch, r *batch.Record) bool {
	return b.Codec() == batch.CodecNone && r.Size <= hintBytesMax
}

// peeker has the memory for the read of one record.
type peeker struct {
	buffer  []byte
	records batch.Records
	// usual is how much it reads before it knows the size of a record. That follows the largest of the last records, since
	// a second pread costs more than a few further bytes.
	usual int
}

const usualBytesMax = 4 << 10

var peekers = sync.Pool{New: func() any { return &peeker{usual: 256} }}

// peek returns the record to which the hint of an entry leads, or nil.
func (p *peeker) peek(at located) *batch.Record {
	b, serial := p.read(at, p.usual)
	length, lengthBytes := binary.Varint(b)
	if length <= 0 || length > hintBytesMax {
		return nil
	}
	size := lengthBytes + int(length)
	if size > p.usual {
		b, serial = p.read(at, size)
	}
	p.usual = min(max(size+size/8, p.usual-p.usual/16), usualBytesMax)
	if size > len(b) || crc32c.Update(serial, b[:size]) != at.hint.sum {
		return nil
	}
	return owner.Inside(&p.records).DecodeAlone(b[:size])
}

func (p *peeker) read(at located, n int) (b []byte, serial uint32) {
	p.buffer = slices.Grow(p.buffer, n)
	return owner.Inside(at.log).Peek(p.buffer[:n], at.offset, int64(at.hint.pos))
}

// renewHints corrects the hints of all records of a batch that the cleaner has moved, so that only one lookup in it is
// slow. It does nothing while another goroutine has the turn.
func (t *Table) renewHints(at located, b batch.Batch, o origin) {
	select {
	case t.turn <- struct{}{}:
		defer t.unlockTurn()
	default:
		return
	}
	var records batch.Records
	_ = t.decode(b, o, &records, 0) // The lookup of an unreadable record reports that.
	for _, u := range t.updates {
		t.index.touch(u.digest)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, u := range t.updates {
		t.index.renew(u.digest, u.in(at.partition))
	}
	t.updates = t.updates[:0]
}
