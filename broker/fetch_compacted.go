package broker

import (
	"encoding/binary"
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
)

// Compaction leaves batches without records, and offsets without a batch. Clients differ in how they
// get past them:
//
//   - Java, librdkafka, franz-go and Sarama continue after the last batch of an answer. They reach the
//     end of a partition only if a batch ends there, even one without records.
//   - kafka-go, kafkajs and kafka-python 2 continue after the last record. An answer without one stops
//     kafkajs, raises an exception in kafka-python 2.0, and sends kafka-go back to offset 1 unless its
//     wait has run out. kafka-go also misreads consecutive batches without records.
//
// So an answer has a record whenever one follows, and the last answer ends with a batch that reaches
// the end of the partition.

// Versions of Fetch that separate these clients. They have no other mark.
const (
	fetchOldest    = 4  // kafka-python 2.0 sends this version
	fetchByBatches = 12 // no client that continues by records sends this version or a later one
)

// byRecords reports whether the client may be one that continues after the last record.
func (f *fetching) byRecords() bool { return f.req.Version < fetchByBatches }

// contents describes the batches of a result.
type contents struct {
	record bool // a record follows the offset that was asked for
	empty  bool // a batch has no records; it is only determined for a client that continues by records
}

// inspect looks at the batches that were read from an offset.
func (f *fetching) inspect(r *oncelog.Fetched, offset int64) (c contents) {
	err := r.View(func() error {
		var doubtful batch.Batch // it begins before offset, and may have lost all records from there on
		for b := range r.Batches() {
			switch {
			case b.RecordCount() == 0:
				c.empty = true
			case !f.byRecords():
				c.record = true
				return nil
			case b.BaseOffset() < offset && b.RecordCount() <= b.LastOffsetDelta():
				doubtful = b
			default:
				c.record = true
			}
		}
		c.record = c.record || doubtful != nil && f.hasRecordFrom(doubtful, offset)
		return nil
	})
	c.record = c.record || err != nil // recordsOf deals with a file that has failed
	return c
}

// hasRecordFrom reports whether a batch has a record at or after an offset. It returns true if it
// cannot decode the batch, so that the client gets it.
func (f *fetching) hasRecordFrom(b batch.Batch, offset int64) bool {
	var records batch.Records
	defer records.Close()
	for records.Limit = batch.DefaultDecompressedMax >> 8; records.Limit <= batch.DefaultDecompressedMax; records.Limit <<= 2 {
		if b.Codec() != batch.CodecNone && f.budget.Take(records.Limit) != nil {
			break
		}
		for records.Reset(b); records.Next(); {
			if records.Record().Offset >= offset {
				return true
			}
		}
		if !errors.Is(records.Err(), batch.ErrDecompressedTooLarge) {
			return records.Err() != nil
		}
	}
	return true
}

// isAtEnd reports whether a result reaches the end of what the client may read.
func (f *fetching) isAtEnd(r *oncelog.Fetched) bool {
	if f.req.IsolationLevel == 1 {
		return r.NextOffset() >= r.LastStable
	}
	return r.NextOffset() >= r.HighWatermark
}

// revise reports whether the partitions must be read again, because the client could not use the
// results. It has then changed the offsets or the options for that, and released the response.
func (f *fetching) revise(resp *fetchResponse, o *oncelog.FetchOptions) (again bool) {
	var behind []int // the partitions whose next record is farther on
	for i := range resp.results {
		r := &resp.results[i]
		if r.Len() == 0 {
			continue
		}
		switch c := f.inspect(r.Fetched, f.asked[i].Offset); {
		case !c.record && (f.byRecords() || !f.isAtEnd(r.Fetched)):
			f.asked[i].Offset, behind, again = r.NextOffset(), append(behind, i), true
		case c.empty && f.byRecords(): // withoutEmpty changes the bytes
			again, o.InPlace, resp.sparse = again || o.InPlace, false, true
		}
	}
	if again {
		resp.release()
		f.budget.release()
	}
	for _, i := range behind {
		f.seekRecord(&f.asked[i], *o)
	}
	return again
}

// seekBytes is how much seekRecord reads at a time.
const seekBytes = 64 << 10

// seekRecord moves a request past the batches without records at its offset. It stops at an error,
// which the next read returns.
func (f *fetching) seekRecord(asked *oncelog.FetchRequest, o oncelog.FetchOptions) {
	o.InPlace, o.BytesMax = false, seekBytes
	for more := true; more; f.budget.release() {
		results, err := f.store.Fetch(f.ctx, []oncelog.FetchRequest{{TopicPartition: asked.TopicPartition, Offset: asked.Offset}}, o)
		if err != nil {
			return
		}
		more = results[0].Len() > 0
		for b := range results[0].Batches() {
			if more = b.RecordCount() == 0; !more {
				break
			}
			asked.Offset = b.NextOffset()
		}
		results[0].Close()
	}
}

// withoutEmpty removes the batches without records from raw, in place. The result ends at the same
// offset, if necessary with a filler.
func withoutEmpty(raw []byte) []byte {
	kept, end := raw[:0], int64(-1)
	for len(raw) > 0 {
		b, err := batch.Parse(raw)
		if err != nil { // the log has parsed it before
			return append(kept, raw...)
		}
		if raw, end = raw[len(b):], b.NextOffset(); b.RecordCount() > 0 {
			kept, end = append(kept, b...), -1
		}
	}
	if end >= 0 {
		return appendFiller(kept, end)
	}
	return kept
}

// appendFiller appends a batch without records or a producer that takes a consumer to the offset end.
func appendFiller(dst []byte, end int64) []byte {
	const crcPosition = 17
	filler := kmsg.RecordBatch{FirstOffset: end - 1, Length: batch.HeaderSize - batch.OverheadSize, PartitionLeaderEpoch: batch.None, Magic: 2,
		FirstTimestamp: batch.None, MaxTimestamp: batch.None, ProducerID: batch.None, ProducerEpoch: batch.None, FirstSequence: batch.None}
	dst = filler.AppendTo(dst)
	b := batch.Batch(dst[len(dst)-batch.HeaderSize:])
	binary.BigEndian.PutUint32(b[crcPosition:], batch.CRC(b))
	return dst
}

// needsFiller reports whether compaction has left nothing between the offset that the client asked for
// in the i-th changed partition and the end, and the client can take a filler.
func (f *fetching) needsFiller(i int, r *oncelog.FetchResult) bool {
	if r.Err != nil || r.Len() > 0 || r.NextOffset() <= f.changed[i].Offset || !f.isAtEnd(r.Fetched) {
		return false
	}
	return !f.byRecords() || !f.hurried && (f.req.Version > fetchOldest || f.req.IsolationLevel == 1)
}
