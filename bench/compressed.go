package bench

import (
	"encoding/binary"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/measure/events"
)

// compressedBatch is a batch that is compressed once and appended many times. Compression is the work of
// a client, and costs far more than an append. If the writers compressed each batch, they would take the
// processors from the appends that are measured. It does not change after it is built.
type compressedBatch struct {
	values     [][]byte
	batch      batch.Batch
	plainBytes int64 // the size of the batch without compression
}

func newCompressedBatch(c *Config) (*compressedBatch, error) {
	values := events.Values(c.RecordsPerBatch, c.RecordBytes)
	plain, err := events.Batch(batch.CodecNone, values)
	if err != nil {
		return nil, err
	}
	compressed, err := events.Batch(codecs[c.Codec], values)
	return &compressedBatch{values: values, batch: compressed, plainBytes: int64(len(plain))}, err
}

// Positions in the header of Kafka's record batch.
const (
	posCRC           = 17
	posBaseTimestamp = 27
	posProducerID    = 43
	posProducerEpoch = 51
	posBaseSequence  = 53
)

// appendCopy appends the batch to dst, with another producer and sequence.
func (c *compressedBatch) appendCopy(dst []byte, producer batch.Producer, sequence int32) []byte {
	start := len(dst)
	dst = append(dst, c.batch...)
	b := batch.Batch(dst[start:])
	setProducer(b, producer, sequence)
	binary.BigEndian.PutUint32(b[posCRC:], batch.CRC(b))
	return dst
}

// setProducer changes the header of a batch, and leaves its checksum as it is.
func setProducer(b batch.Batch, producer batch.Producer, sequence int32) {
	binary.BigEndian.PutUint64(b[posProducerID:], uint64(producer.ID))
	binary.BigEndian.PutUint16(b[posProducerEpoch:], uint16(producer.Epoch))
	binary.BigEndian.PutUint32(b[posBaseSequence:], uint32(sequence))
}
