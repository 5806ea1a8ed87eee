// Package queuecache keeps the records of a queue's last read. A queue locks a record only when a worker asks for
// one, because a lock that expired in a buffer would count as a failed delivery. The cache saves it from reading
// and decompressing a batch again for each record.
package queuecache

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/consumerfilter"
	"github.com/oncelog/oncelog/internal/share"
	"github.com/oncelog/oncelog/internal/store/consumerview"
	"github.com/oncelog/oncelog/log"
)

const (
	// readBytes is how much a queue reads at once, unless a single batch is larger.
	readBytes = 128 << 10
	// keptBytes is the largest buffer that the cache keeps for the next read.
	keptBytes = 4 << 20
	// readRecords is the number of records after which a read ends with its batch.
	readRecords = 128
	// recordOverhead is approximately how much a record adds to its key and value.
	recordOverhead = 16
)

// Source is the part of a share.Partition that the cache uses.
type Source interface {
	Read(offset int64, o log.ReadOptions) (*log.Fetched, share.Download, error)
	AcquireOne(o share.Owner, from int64, spans []share.Span) (share.Acquired, bool, error)
}

// Cache has the records of one read. The zero value is empty. It is not safe for concurrent use.
type Cache struct {
	source    Source // nil: the cache is empty
	isolation log.Isolation
	from      int64          // the offset that was read
	records   []batch.Record // those that a consumer sees, in the order of their offsets
	spans     []share.Span   // the offsets of the records, and at the end those that were read after the last one
	bytes     []byte         // the keys and values

	view consumerview.View
}

// Acquire locks the next record of a source for an owner, and returns it with its delivery count. The record is
// valid until the next Fill. It is nil if no record can be locked, or if the cache lacks it at that isolation level.
func (c *Cache) Acquire(source Source, i log.Isolation, owner share.Owner) (r *batch.Record, count int, err error) {
	if c.source != source || c.isolation != i {
		return nil, 0, nil
	}
	a, ok, err := source.AcquireOne(owner, c.from, c.spans)
	if err != nil || !ok {
		return nil, 0, err
	}
	at, _ := slices.BinarySearchFunc(c.records, a.First, func(r batch.Record, offset int64) int { return cmp.Compare(r.Offset, offset) })
	return &c.records[at], int(a.Count), nil
}

// Fill replaces the cache by the records of a source from an offset on. It reports whether the caller
// should try to acquire a record again. If the records are being downloaded, it changes nothing and returns
// the download.
func (c *Cache) Fill(source Source, offset int64, i log.Isolation) (again bool, pending share.Download, err error) {
	f, pending, err := source.Read(offset, log.ReadOptions{Isolation: i, BytesMax: readBytes})
	if pending != nil {
		f.Close()
		return false, pending, nil
	}
	c.reset(offset, i)
	if e, ok := errors.AsType[*log.OffsetError](err); ok && offset < e.LogStart {
		return true, nil, nil // the records were deleted meanwhile, and the group continues at the new log start
	}
	end := offset
	if err == nil {
		end, err = c.decode(f)
		f.Close()
	}
	if end == offset { // otherwise the next read returns the error
		if err != nil {
			err = fmt.Errorf("read from offset %d: %w", offset, err)
		}
		return false, nil, err
	}
	if n := len(c.spans); n == 0 {
		c.spans = append(c.spans, share.Span{First: offset, Last: end - 1, Skip: true})
	} else if next := c.spans[n-1].Last + 1; next < end {
		c.spans = append(c.spans, share.Span{First: next, Last: end - 1, Skip: true})
	}
	c.source = source
	return true, nil, nil
}

// reset empties the cache for a read from an offset.
func (c *Cache) reset(offset int64, i log.Isolation) {
	if cap(c.bytes) > keptBytes || cap(c.records) > readBytes {
		c.bytes, c.records, c.spans = nil, nil, nil
	}
	clear(c.records)
	c.source, c.isolation, c.from = nil, i, offset
	c.records, c.spans, c.bytes = c.records[:0], c.spans[:0], c.bytes[:0]
}

// decode adds the records of a fetch, and returns the offset after what it has examined. It stops after the
// batch that fills the cache, because compressed batches can be much larger than the read.
func (c *Cache) decode(f *log.Fetched) (end int64, err error) {
	v := &c.view
	defer v.Close()
	v.Isolation, v.Position = c.isolation, c.from
	size, batchEnd := 0, c.from
	v.Skipped = consumerfilter.Skipped{}
	for v.Reset(f); v.Next(); {
		r := v.Record()
		c.noteRemoved(r.Offset)
		if r.Offset >= batchEnd && (size >= readBytes || len(c.records) >= readRecords) {
			return r.Offset, nil
		}
		size, batchEnd = size+len(r.Key)+len(r.Value)+recordOverhead, v.Batch().NextOffset()
		c.records = append(c.records, batch.Record{Offset: r.Offset, Timestamp: r.Timestamp,
			Key: c.keep(r.Key), Value: c.keep(r.Value), Headers: r.Headers.Clone()})
		if n := len(c.spans); n > 0 && c.spans[n-1].Last == r.Offset-1 && !c.spans[n-1].Removed {
			c.spans[n-1].Last = r.Offset
		} else {
			c.spans = append(c.spans, share.Span{First: r.Offset, Last: r.Offset})
		}
	}
	c.noteRemoved(v.Position)
	return max(v.Position, c.from), v.Err()
}

// noteRemoved adds a span for as many offsets between the last span and end as compaction has removed. The others
// are markers and aborted records.
func (c *Cache) noteRemoved(end int64) {
	first, skipped := c.from, &c.view.Skipped
	if n := len(c.spans); n > 0 {
		first = c.spans[n-1].Last + 1
	}
	if end -= skipped.Control + skipped.Aborted; first < end {
		c.spans = append(c.spans, share.Span{First: first, Last: end - 1, Removed: true})
	}
	*skipped = consumerfilter.Skipped{}
}

// keep returns a copy of b in the memory of the cache. Null and empty stay different.
func (c *Cache) keep(b []byte) []byte {
	switch {
	case b == nil:
		return nil
	case len(b) == 0:
		return []byte{}
	}
	c.bytes = append(c.bytes, b...)
	return c.bytes[len(c.bytes)-len(b):]
}
