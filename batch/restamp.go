package batch

import (
	"encoding/binary"

	"github.com/oncelog/oncelog/internal/basics/crc32c"
)

// Restamp does the same as SetMaxTimestamp for a caller that must not write to the batch.
// head is a copy of the header, and body holds the records. Restamp sets the timestamp type and the maximum timestamp
// in head, and recomputes the CRC over both.
func Restamp(head Batch, body []byte, t TimestampType, max int64) {
	head[posAttributes+1] = head[posAttributes+1]&^attrAppendTime | byte(t)<<3
	binary.BigEndian.PutUint64(head[posMaxTimestamp:], uint64(max))
	crc := crc32c.Sum(head[posAttributes:HeaderSize])
	binary.BigEndian.PutUint32(head[posCRC:], crc32c.Update(crc, body))
}

// Retarget sets producer id, epoch and base sequence of a batch in place and recomputes
// the CRC. It is for a producer whose epoch was raised before a batch was sent, and for
// load generators that reuse one batch.
func Retarget(b Batch, p Producer, baseSequence int32) {
	binary.BigEndian.PutUint64(b[posProducerID:], uint64(p.ID))
	binary.BigEndian.PutUint16(b[posProducerEpoch:], uint16(p.Epoch))
	binary.BigEndian.PutUint32(b[posBaseSequence:], uint32(baseSequence))
	binary.BigEndian.PutUint32(b[posCRC:], CRC(b))
}
