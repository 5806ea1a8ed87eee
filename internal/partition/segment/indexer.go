package segment

import (
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/index"
)

// Indexer decides which batches of a segment get index entries. If more than the interval
// was appended since the last entry, the next batch gets an entry in the offset index.
// The time index then gets one for the greatest timestamp so far, if that has increased.
type Indexer struct {
	Offsets   *index.Offset
	TimeIndex *index.Time
	Times     Times

	interval int64
	since    int64 // number of bytes since the last entry
}

// TimeForIndex returns the timestamp with which a batch counts for the time index, given the fields of its header.
//
// A batch without records counts as having none. Erasure, compaction and repair leave a timestamp in such a header,
// by which its producer expires. Kafka's DumpLogSegments looks for the timestamp of an entry in the records, and would
// report a mismatch. Kafka itself and releases up to 0.9.0 write entries for such batches, so those are valid too.
func TimeForIndex(records int32, maxTimestamp int64) int64 {
	if records == 0 {
		return batch.None
	}
	return maxTimestamp
}

// timeOf is TimeForIndex for a batch, of which it needs only the header.
func timeOf(b batch.Batch) int64 { return TimeForIndex(b.RecordCount(), b.MaxTimestamp()) }

// NewIndexer returns an Indexer that continues the two indexes. Its byte count starts at
// 0, as in Kafka when a log is opened.
func NewIndexer(base int64, offsets *index.Offset, times *index.Time, interval int64) *Indexer {
	x := &Indexer{Offsets: offsets, TimeIndex: times, interval: interval}
	x.Times = Times{Max: index.TimeEntry{Timestamp: batch.None, Offset: base}, First: batch.None}
	if last, ok := times.Last(); ok {
		x.Times.Max = last
	}
	return x
}

// changesTimes reports whether Add may change Times or an index. Otherwise it only counts the bytes.
func (x *Indexer) changesTimes(maxTimestamp, pos int64) bool {
	return pos == 0 || maxTimestamp > x.Times.Max.Timestamp || x.since > x.interval
}

// Add adds a batch of size bytes at pos. maxTimestamp is its TimeForIndex.
func (x *Indexer) Add(lastOffset, maxTimestamp, pos int64, size int) error {
	if pos == 0 {
		x.Times.First = maxTimestamp
	}
	if maxTimestamp > x.Times.Max.Timestamp {
		x.Times.Max = index.TimeEntry{Timestamp: maxTimestamp, Offset: lastOffset}
	}
	if x.since > x.interval {
		if err := x.Offsets.Append(index.OffsetEntry{Offset: lastOffset, Pos: pos}); err != nil {
			return err
		}
		if err := x.Finish(); err != nil {
			return err
		}
		x.since = 0
	}
	x.count(size)
	return nil
}

// count adds the size of a batch to the bytes since the last entry.
func (x *Indexer) count(size int) { x.since += int64(size) }

// Finish adds the last entry of the time index, when the segment becomes
// inactive, is closed or was recovered.
func (x *Indexer) Finish() error {
	_, err := x.TimeIndex.MaybeAppend(x.Times.Max)
	return err
}
