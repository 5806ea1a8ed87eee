package broker

import (
	"encoding/binary"
	"fmt"
	"math"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/store/topicconfig"
)

// checkRecordSizes applies max.decompressed.message.bytes. As in Kafka, the limit is for each record of a batch that
// arrives compressed, without the record's length prefix. The batch is decompressed once more for this, but only in a
// topic that sets a limit below the broker's own for whole batches.
func (c *call) checkRecordSizes(s *oncelog.Submission, limit int) error {
	if limit == 0 || limit >= batch.DefaultDecompressedMax || !isCompressed(s.Batch) {
		return nil
	}
	defer c.memory.releaseTo(c.memory.claim.Held())
	rules := batch.Rules{SizeMax: math.MaxInt32, DecompressedMax: c.decompressedMax(), Budget: &c.memory}
	plain, err := rules.Recompress(s.Batch, batch.CodecNone, 0)
	if err != nil {
		return unlessAbsent(c.store, s.Partition, err)
	}
	// A record that cannot be read ends the loop, and the store refuses its batch.
	for rest := plain[batch.HeaderSize:]; len(rest) > 0; {
		size, prefix := binary.Varint(rest)
		if prefix <= 0 || size < 0 || size > int64(len(rest)-prefix) {
			break
		}
		if size > int64(limit) {
			err := fmt.Errorf("%w: a record decompresses to %d bytes, and %s is %d", batch.ErrInvalidRecord, size, topicconfig.RecordMaxKey, limit)
			return unlessAbsent(c.store, s.Partition, err)
		}
		rest = rest[prefix+int(size):]
	}
	return nil
}
