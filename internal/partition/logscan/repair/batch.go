package repair

import (
	"encoding/binary"
	"math"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/checkpoint"
)

// Positions in the header of a batch; package batch draws it.
const (
	lengthPos = 8
	magicPos  = 16
	crcPos    = 17
)

// Attributes that an empty batch keeps from the one it replaces.
const (
	transactionalAttribute = 0x10
	controlAttribute       = 0x20
	keptAttributes         = transactionalAttribute | controlAttribute
)

// emptyBatch returns a batch without records for the offsets [first, next), in the form in
// which compaction keeps the last batch of a producer. of is the header of the batch that it
// replaces, or nil.
func emptyBatch(first, next int64, epoch int32, of *batch.Header) batch.Batch {
	h := batch.Header{MaxTimestamp: batch.None, Producer: batch.NoProducer, BaseSequence: batch.None}
	if of != nil {
		h = *of
	}
	b := make([]byte, 0, batch.HeaderSize)
	b = binary.BigEndian.AppendUint64(b, uint64(first))
	b = binary.BigEndian.AppendUint32(b, batch.HeaderSize-batch.OverheadSize)
	b = binary.BigEndian.AppendUint32(b, uint32(epoch))
	b = append(b, batch.Magic, 0, 0, 0, 0)
	b = binary.BigEndian.AppendUint16(b, uint16(h.Attributes&keptAttributes))
	b = binary.BigEndian.AppendUint32(b, uint32(next-first-1))
	b = binary.BigEndian.AppendUint64(b, math.MaxUint64) // no base timestamp
	b = binary.BigEndian.AppendUint64(b, uint64(h.MaxTimestamp))
	b = binary.BigEndian.AppendUint64(b, uint64(h.Producer.ID))
	b = binary.BigEndian.AppendUint16(b, uint16(h.Producer.Epoch))
	b = binary.BigEndian.AppendUint32(b, uint32(h.BaseSequence))
	b = binary.BigEndian.AppendUint32(b, 0)
	binary.BigEndian.PutUint32(b[crcPos:], batch.CRC(b))
	return b
}

// Fillers returns batches without records and without a producer for the offsets [first, next). before is the
// leader epoch of the batch before them.
func Fillers(first, next int64, epochs []checkpoint.EpochEntry, before int32) []batch.Batch {
	return fillers(first, next, epochs, before, nil)
}

// fillers returns batches without records for the offsets [first, next). There is one, unless a
// leader epoch begins in between or there are more offsets than a batch can have.
func fillers(first, next int64, epochs []checkpoint.EpochEntry, before int32, of *batch.Header) []batch.Batch {
	var all []batch.Batch
	for first < next {
		end, epoch := min(next, first+math.MaxInt32), before
		for _, e := range epochs {
			if e.Start <= first {
				epoch = max(epoch, e.Epoch)
			} else if e.Start < end {
				end = e.Start
			}
		}
		if end < next {
			of = nil // of belongs to a batch with other offsets
		}
		all = append(all, emptyBatch(first, end, epoch, of))
		first = end
	}
	return all
}

// reframe sets the length and magic of b, which the checksum does not cover, so that b is one
// batch. It reports whether the checksum matches then.
func reframe(b batch.Batch) bool {
	if len(b) < batch.HeaderSize {
		return false
	}
	binary.BigEndian.PutUint32(b[lengthPos:], uint32(len(b)-batch.OverheadSize))
	b[magicPos] = batch.Magic
	return validBatch(b)
}

// validBatch reports whether b, whose framing is correct, is what the producer sent.
func validBatch(b batch.Batch) bool {
	return b.CheckCRC() == nil && b.LastOffsetDelta() >= 0 && b.RecordCount() >= 0
}

// Limits of the search for a single wrong bit. A marker has 78 bytes.
const (
	correctBytesMax = 4 << 20
	markerBytesMax  = 96
)

// correctBit uses the checksum to find and correct a single wrong bit in the header of a batch,
// or anywhere in a marker. These are so few bits that of ten million batches with more damage,
// one is mistaken for a batch with a single wrong bit. With the bits of all records it would be
// one in thousands, so they are not corrected.
func correctBit(b batch.Batch) bool {
	if len(b) < batch.HeaderSize || len(b) > correctBytesMax {
		return false
	}
	end := batch.HeaderSize
	if b.IsControl() && len(b) <= markerBytesMax {
		end = len(b)
	}
	for i := crcPos; i < end; i++ {
		for bit := range 8 {
			b[i] ^= 1 << bit
			if validBatch(b) {
				return true
			}
			b[i] ^= 1 << bit
		}
	}
	return false
}
