package table

import (
	"errors"
	"fmt"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/consumerfilter"
	"github.com/oncelog/oncelog/log"
)

// cursor is a position in a batch that was read by its offset. Lookups that share one, and come in the order of their
// offsets, decompress each batch once.
type cursor struct {
	log     *log.Log
	gaps    int64 // of the table; after a further one, the batch may have records that were deleted since
	fetched *log.Fetched
	batch   batch.Batch // empty: the log has none there
	records batch.Records
	next    int64 // The records below this offset are passed.
}

func (c *cursor) close() {
	c.records.Close()
	c.fetched.Close()
	*c = cursor{}
}

// moveTo reads the batch of a record, unless the cursor is in that batch and before the record.
func (c *cursor) moveTo(at located, gaps int64, isUnflushed bool) error {
	isValid := c.log == at.log && c.gaps == gaps && at.offset >= at.log.Frontiers().LogStart
	if isValid && c.next <= at.offset && at.offset <= c.batch.LastOffset() {
		return nil
	}
	c.close()
	const firstBatch = -1
	f, err := at.log.Read(at.offset, log.ReadOptions{BytesMax: firstBatch, Replica: isUnflushed})
	c.fetched = f
	c.batch = f.Bytes()
	if len(c.batch) > 0 && c.batch.BaseOffset() <= at.offset {
		c.log, c.gaps = at.log, gaps
		c.next = c.batch.BaseOffset()
		c.records.Limit = consumerfilter.RecordBytesMax
		c.records.Reset(c.batch)
	}
	return err
}

// readInBatch is read without a hint.
func (t *Table) readInBatch(at located, q *query) ([]byte, error) {
	c := q.cursor
	if c == nil {
		c = new(cursor)
		defer c.close()
	}
	err := c.moveTo(at, q.gaps, t.hasTail && at.offset >= at.log.Frontiers().HighWatermark)
	if errors.Is(err, log.ErrOffsetOutOfRange) && at.offset < at.log.Frontiers().LogStart {
		return nil, nil
	}
	if err != nil {
		return nil, readError(at.log, at.offset, err)
	}
	for c.records.Next() {
		r := c.records.Record()
		c.next = max(c.next, r.Offset+1)
		if r.Offset != at.offset {
			continue
		}
		if !q.accepts(r) {
			return nil, fmt.Errorf("the index leads to another record, at offset %d of %s; restart the program", at.offset, at.log.Partition())
		}
		if canHaveHint(c.batch, r) {
			t.renewHints(at, c.batch, originOf(c.fetched))
		} else if q.cursor == nil {
			t.checkSize(c.batch, r)
		}
		return copyInto(q.room, r.Value), nil
	}
	if err := c.records.Err(); err != nil {
		return nil, readError(at.log, at.offset, &consumerfilter.Error{Batch: c.batch.BaseOffset(), Err: err})
	}
	if t.registry.o.ReadOnly { // The record that has replaced this one may be beyond the end that the store knows.
		return nil, fmt.Errorf("the writer has removed offset %d of %s since the read-only store was opened; open the store again", at.offset, at.log.Partition())
	}
	return nil, nil
}

// slowBytes is how many compressed bytes of other records make a lookup very slow.
const slowBytes = 16 << 10

// checkSize warns once if a lookup has decompressed far more than its record.
func (t *Table) checkSize(b batch.Batch, r *batch.Record) {
	if b.Codec() != batch.CodecNone && len(b)-len(r.Value) > slowBytes && !t.hasWarned.Swap(true) {
		t.registry.o.Logger().Warn("lookups in a table are slow, because each decompresses a whole batch; "+
			"write the topic without compression, or let a pipeline copy it with Output.Put", "topic", t.name, "batch_bytes", len(b))
	}
}
