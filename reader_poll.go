package oncelog

import (
	"bytes"
	"context"
	"slices"

	"github.com/oncelog/oncelog/batch"
)

// Poll returns the next records, at least one and at most limit. It waits only if there is
// none, and may return fewer than are available. A limit below 1 counts as 1.
//
// The records are copies that belong to the caller, and stay valid. Small keys and values share blocks of at most
// 4 KiB, so use Record.Clone if you keep only a few of them for a long time.
//
// With ReaderOptions.ReuseRecords, the slice and its records are valid only until the next Poll. As with Next, the
// reader limits the harm of keeping them. They stay intact until Poll has returned 8 more results, also after a seek
// or Close. Once a call has been refused for concurrent use, Poll reuses nothing. Beyond these limits, a record that
// is still in use is overwritten with a later one, without an error.
//
// Errors: the same as Next, and that of ctx if it ends before there is a record. With an error
// it returns no records, and the positions are after those returned before.
func (r *Reader) Poll(ctx context.Context, limit int) ([]Record, error) {
	if err := r.enter(); err != nil {
		return nil, err
	}
	defer r.leave()
	var l loan // It is not lent, because the caller gets copies.
	if err := r.advance(ctx, &l); err != nil {
		return nil, err
	}
	result := r.polls.begin(limit, r.options.ReuseRecords && !r.guard.overlapped.Load())
	for found := true; found; {
		s := r.reading[r.current] // It has just delivered a record, and mostly has the next ones too.
		result.add(s.TopicPartition, s.view.Record())
		for len(result.records) < limit && s.view.Next() {
			result.add(s.TopicPartition, s.view.Record())
		}
		if len(result.records) >= limit {
			break
		}
		found, _ = r.deliver(&l) // The next call returns the error again.
	}
	return r.polls.end(result), nil
}

// polls has the memory for the results of Poll. The guard of the reader protects it.
type polls struct {
	owned  pollResult            // is empty between two calls, so that it keeps nothing of the caller's
	reused [nextLoans]pollResult // the last results, with ReuseRecords
	newest uint                  // index in reused
	count  int                   // of the records in the last result
}

// begin returns an empty result for up to limit records.
func (p *polls) begin(limit int, reuse bool) *pollResult {
	if !reuse {
		p.owned.records = make([]Record, 0, max(min(limit, p.count), 1))
		return &p.owned
	}
	p.newest = (p.newest + 1) % nextLoans
	result := &p.reused[p.newest]
	result.isReused = true
	result.records = result.records[:0]
	result.block = result.block[:0]
	return result
}

// end returns the records of a complete result.
func (p *polls) end(result *pollResult) []Record {
	records := result.records
	p.count = len(records)
	p.owned = pollResult{}
	return records
}

// pollResult has copies of records. Their keys and values share blocks of memory, because an allocation for each would
// take most of the time of Poll.
type pollResult struct {
	records  []Record
	block    []byte // the newest block; its length is the part that is used
	isReused bool   // The block grows until a whole result fits.
}

// Limits of the blocks that belong to the caller, who may keep a block alive with a single key.
const (
	ownedBlockBytesMax  = 4 << 10
	sharedFieldBytesMax = ownedBlockBytesMax / 8
)

// add appends a copy of a record.
func (p *pollResult) add(tp TopicPartition, from *batch.Record) {
	n := len(p.records)
	p.records = slices.Grow(p.records, 1)[:n+1]
	c := &p.records[n] // Each field is stored once.
	c.TopicPartition = tp
	c.Offset = from.Offset
	c.Timestamp = from.Timestamp
	c.Key = p.clone(from.Key)
	c.Value = p.clone(from.Value)
	if p.isReused {
		c.Headers, p.block = from.Headers.CloneTo(p.block)
	} else {
		c.Headers = from.Headers.Clone()
	}
}

// clone does the same as bytes.Clone.
func (p *pollResult) clone(field []byte) []byte {
	n := len(field)
	if n == 0 {
		return bytes.Clone(field)
	}
	if n > cap(p.block)-len(p.block) {
		size := max(2*cap(p.block), n) // So a single record gets no more than it needs.
		if !p.isReused {
			if n > sharedFieldBytesMax {
				return bytes.Clone(field)
			}
			size = min(size, ownedBlockBytesMax)
		}
		p.block = make([]byte, 0, size)
	}
	start := len(p.block)
	p.block = append(p.block, field...)
	return p.block[start : start+n : start+n]
}
