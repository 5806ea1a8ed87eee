package consumerfilter

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/index"
)

// Error reports a batch that is damaged, so that some or all of its records cannot be
// returned.
type Error struct {
	Batch int64 // base offset of the batch
	Err   error
}

func (e *Error) Error() string {
	return fmt.Sprintf("the batch at offset %d is damaged: %v", e.Batch, e.Err)
}

func (e *Error) Unwrap() error { return e.Err }

// Skipped counts the records that a Filter has skipped.
type Skipped struct {
	Control  int64
	Aborted  int64
	Repeated int64 // records whose offset is not above the one before
}

// RecordBytesMax is the limit for the decompressed records of one batch. It is larger
// than any batch that a broker accepts.
const RecordBytesMax = 1 << 30

// Result is what a read of a partition has returned.
type Result struct {
	Batches     []byte
	Aborted     []index.AbortedTxn
	Next        int64 // the offset to read next
	IsCommitted bool  // The isolation level is read_committed.
}

// Filter iterates over the records of one partition that a consumer sees, one fetch result
// after the other:
//
//	for f.Begin(result); f.Next(); {
//		use(f.Record())
//	}
//	err := f.Err()
//
// The zero value begins at offset 0. A Filter is not safe for concurrent use.
type Filter struct {
	// Position is the offset to fetch next. Next sets it to the offset after each record,
	// and at the end of a result to the offset after the result. A caller that changes
	// Position must call Begin next.
	Position int64
	Skipped  Skipped
	// Keep, if it is set, is called before the memory of decompressed records is overwritten or
	// released. To keep that memory, it returns other records, which the Filter exchanges with its own.
	Keep func() *batch.Records

	asked int64  // Position at the last Begin
	rest  []byte // batches of the result after batch
	end   int64  // Position after the result
	batch batch.Batch
	err   error

	records    batch.Records
	left       int32 // records of the batch that are not read yet
	isControl  bool  // of the batch
	isUnpacked bool  // records has memory for decompressed records

	skipsAborted bool               // Result.IsCommitted
	waiting      []index.AbortedTxn // aborted transactions of the result, by first offset
	begun        int                // number of aborted transactions that have begun
	aborting     map[int64]struct{} // producers of the aborted transactions that have begun and not ended
}

// Close releases the memory of decompressed records, and keeps no pointer into the result. Next calls it at the end of
// each result, so that a reader of many partitions does not keep a batch for each. The Filter can be used again after Begin.
func (f *Filter) Close() {
	if f.isUnpacked {
		f.offerRecords()
	}
	f.records.Close()
	f.left = 0
	f.isUnpacked = false
	f.rest, f.batch = nil, nil
}

// offerRecords lets Keep take over the memory of the decompressed records.
func (f *Filter) offerRecords() {
	if f.Keep == nil {
		return
	}
	if other := f.Keep(); other != nil {
		f.records, *other = *other, f.records
	}
}

// Begin begins with the next fetch result, whose batches must stay valid until Next returns false.
func (f *Filter) Begin(r Result) {
	f.waiting = append(f.waiting[:0], r.Aborted...)
	slices.SortStableFunc(f.waiting, func(a, b index.AbortedTxn) int { return cmp.Compare(a.First, b.First) })
	f.skipsAborted = r.IsCommitted
	f.begun = 0
	clear(f.aborting)
	f.asked, f.rest, f.end = f.Position, r.Batches, r.Next
	f.batch, f.left, f.err = nil, 0, nil
}

// Next advances to the next record and reports whether there is one. It returns false at
// the end of the result and at a damaged batch; Err distinguishes the two.
func (f *Filter) Next() bool {
	if f.left <= 1 || f.isControl {
		return f.search()
	}
	// Most records are in the middle of a batch of data, and follow the one before.
	f.left--
	if f.records.Next() && f.Record().Offset >= f.Position {
		f.Position = f.Record().Offset + 1
		return true
	}
	return f.accept() || f.search()
}

// search is Next for any record.
func (f *Filter) search() bool {
	for f.err == nil {
		if f.left == 0 && len(f.rest) == 0 {
			// Not earlier: within a result the position follows the records.
			f.Position = f.end
			f.Close()
			return false
		}
		if f.left == 0 {
			f.err = f.beginBatch()
			continue
		}
		f.left--
		if f.records.Next() && f.left == 0 {
			f.records.Next() // finds bytes that follow the last record
		}
		if f.accept() {
			return true
		}
	}
	return false
}

// accept moves past the record that was just read, and reports whether a consumer sees it.
func (f *Filter) accept() bool {
	switch r := f.Record(); {
	case f.records.Err() != nil: // then that record is not returned either
		f.err = &Error{Batch: f.batch.BaseOffset(), Err: f.records.Err()}
		f.left = 0
	case r.Offset < f.asked: // the batch begins before the requested offset
	case r.Offset < f.Position:
		f.Skipped.Repeated++
	case f.isControl:
		f.Skipped.Control++
		f.Position = r.Offset + 1
	default:
		f.Position = r.Offset + 1
		return true
	}
	return false
}

// Count counts the records that Next would return until the end of the result, and
// advances Position. It stops after the batch in which the count reaches most. It uses
// the record counts in the headers, and reads records only of the batch that contains
// Position and of control batches.
func (f *Filter) Count(most int64) (n int64, err error) {
	for len(f.rest) > 0 && n < most {
		b, err := batch.Parse(f.rest)
		if err != nil {
			return n, &Error{Batch: f.Position, Err: err}
		}
		f.rest = f.rest[len(b):]
		aborted, err := f.isAborted(b)
		if err != nil {
			return n, err
		}
		if !aborted && !b.IsControl() {
			n += f.wanted(b)
		}
		f.Position = max(f.Position, b.NextOffset())
	}
	if len(f.rest) == 0 {
		f.Position = f.end
	}
	return n, nil
}

// NextBatch returns the next batch of the result, or nil at its end, and reports whether its transaction
// was aborted. Use it instead of Next. It does not change Position.
func (f *Filter) NextBatch() (b batch.Batch, aborted bool, err error) {
	if len(f.rest) == 0 {
		return nil, false, nil
	}
	if b, err = batch.Parse(f.rest); err != nil {
		return nil, false, &Error{Batch: f.Position, Err: err}
	}
	f.rest = f.rest[len(b):]
	aborted, err = f.isAborted(b)
	return b, aborted, err
}

// Record returns the current record. Its Key, Value and Headers are valid until Next
// reaches another batch or the end of the result.
func (f *Filter) Record() *batch.Record { return f.records.Record() }

// Decoder returns what has decoded Record, and the number of bytes that follow its batch in the result.
func (f *Filter) Decoder() (_ *batch.Records, following int) { return &f.records, len(f.rest) }

// Batch returns the batch that contains Record.
func (f *Filter) Batch() batch.Batch { return f.batch }

// Err returns an *Error if the iteration ended at a damaged batch, or nil.
func (f *Filter) Err() error { return f.err }

// beginBatch advances to the next batch, and skips it if its transaction was aborted.
func (f *Filter) beginBatch() error {
	b, err := batch.Parse(f.rest)
	if err != nil {
		return &Error{Batch: f.Position, Err: err}
	}
	f.batch, f.rest = b, f.rest[len(b):]
	if f.skipsAborted {
		aborted, err := f.isAborted(b)
		if err != nil {
			return err
		}
		if aborted {
			f.Skipped.Aborted += f.wanted(b)
			f.Position = b.NextOffset()
			return nil
		}
	}
	if b.RecordCount() == 0 { // emptied by compaction
		return nil
	}
	f.decode(b)
	f.left = b.RecordCount()
	f.isControl = b.IsControl()
	return nil
}

// isAborted reports whether a consumer at this isolation level skips the whole batch. It
// updates the set of aborting producers.
func (f *Filter) isAborted(b batch.Batch) (bool, error) {
	id := b.ProducerID()
	if !f.skipsAborted || id < 0 {
		return false, nil
	}
	for f.begun < len(f.waiting) && f.waiting[f.begun].First <= b.LastOffset() {
		if f.aborting == nil {
			f.aborting = map[int64]struct{}{}
		}
		f.aborting[f.waiting[f.begun].ProducerID] = struct{}{}
		f.begun++
	}
	ends, err := f.isAbortMarker(b)
	if ends {
		delete(f.aborting, id)
		return false, nil
	}
	_, aborted := f.aborting[id]
	return b.IsTransactional() && aborted, err
}

// isAbortMarker reports whether b is an ABORT marker. It reads only the key of the first
// record.
func (f *Filter) isAbortMarker(b batch.Batch) (bool, error) {
	if !b.IsControl() || b.RecordCount() == 0 {
		return false, nil
	}
	f.decode(b)
	if !f.records.Next() {
		return false, &Error{Batch: b.BaseOffset(), Err: f.records.Err()}
	}
	_, kind, err := batch.ReadControl(f.records.Record().Key)
	if err != nil {
		return false, &Error{Batch: b.BaseOffset(), Err: err}
	}
	return kind == batch.ControlAbort, nil
}

// decode starts the iteration over the records of b.
func (f *Filter) decode(b batch.Batch) {
	if b.Codec() != batch.CodecNone {
		f.offerRecords()
		f.isUnpacked = true
	}
	f.records.Limit = RecordBytesMax
	f.records.Reset(b)
}

// wanted returns the number of records of a batch from the position on.
func (f *Filter) wanted(b batch.Batch) (n int64) {
	if b.BaseOffset() >= f.Position {
		return max(int64(b.RecordCount()), 0)
	}
	for f.decode(b); f.records.Next(); {
		if f.records.Record().Offset >= f.Position {
			n++
		}
	}
	return n
}
