package consumerview

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/index"
	"github.com/oncelog/oncelog/log"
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

// Skipped counts the records that a View has skipped.
type Skipped struct {
	Control  int64
	Aborted  int64
	Repeated int64 // records whose offset is not above the one before
}

// RecordBytesMax is the limit for the decompressed records of one batch. It is larger
// than any batch that a broker accepts.
const RecordBytesMax = 1 << 30

// View iterates over the records of one partition that a consumer sees, one fetch result
// after the other:
//
//	for v.Reset(fetched); v.Next(); {
//		use(v.Record())
//	}
//	err := v.Err()
//
// The zero value begins at offset 0, at read_uncommitted. A View is not safe for
// concurrent use.
type View struct {
	Isolation log.Isolation // must not change between Reset and the last call of Next
	// Position is the offset to fetch next. Next sets it to the offset after each record,
	// and at the end of a result to the offset after the result. A caller that changes
	// Position must call Reset next.
	Position int64
	Skipped  Skipped
	// Keep, if it is set, is called before the memory of decompressed records is overwritten or
	// released. To keep that memory, it returns other records, which the View exchanges with its own.
	Keep func() *batch.Records

	asked int64  // Position at the last Reset
	rest  []byte // batches of the result after batch
	end   int64  // Position after the result
	batch batch.Batch
	err   error

	records    batch.Records
	left       int32 // records of the batch that are not read yet
	isControl  bool  // of the batch
	isUnpacked bool  // records has memory for decompressed records

	waiting  []index.AbortedTxn // aborted transactions of the result, by first offset
	begun    int                // number of aborted transactions that have begun
	aborting map[int64]struct{} // producers of the aborted transactions that have begun and not ended
}

// Close releases the memory of decompressed records, and keeps no pointer into the result. Next calls it at the end of
// each result, so that a reader of many partitions does not keep a batch for each. The View can be used again after Reset.
func (v *View) Close() {
	if v.isUnpacked {
		v.offerRecords()
	}
	v.records.Close()
	v.left = 0
	v.isUnpacked = false
	v.rest, v.batch = nil, nil
}

// offerRecords lets Keep take over the memory of the decompressed records.
func (v *View) offerRecords() {
	if v.Keep == nil {
		return
	}
	if other := v.Keep(); other != nil {
		v.records, *other = *other, v.records
	}
}

// Reset begins with the next fetch result, which must stay open until Next returns false.
func (v *View) Reset(f *log.Fetched) {
	v.waiting = append(v.waiting[:0], f.Aborted...)
	slices.SortStableFunc(v.waiting, func(a, b index.AbortedTxn) int { return cmp.Compare(a.First, b.First) })
	v.begun = 0
	clear(v.aborting)
	v.asked, v.rest, v.end = v.Position, f.Bytes(), f.NextOffset()
	v.batch, v.left, v.err = nil, 0, nil
}

// Next advances to the next record and reports whether there is one. It returns false at
// the end of the result and at a damaged batch; Err distinguishes the two.
func (v *View) Next() bool {
	if v.left <= 1 || v.isControl {
		return v.search()
	}
	// Most records are in the middle of a batch of data, and follow the one before.
	v.left--
	if v.records.Next() && v.Record().Offset >= v.Position {
		v.Position = v.Record().Offset + 1
		return true
	}
	return v.accept() || v.search()
}

// search is Next for any record.
func (v *View) search() bool {
	for v.err == nil {
		if v.left == 0 && len(v.rest) == 0 {
			// Not earlier: within a result the position follows the records.
			v.Position = v.end
			v.Close()
			return false
		}
		if v.left == 0 {
			v.err = v.beginBatch()
			continue
		}
		v.left--
		if v.records.Next() && v.left == 0 {
			v.records.Next() // finds bytes that follow the last record
		}
		if v.accept() {
			return true
		}
	}
	return false
}

// accept moves past the record that was just read, and reports whether a consumer sees it.
func (v *View) accept() bool {
	switch r := v.Record(); {
	case v.records.Err() != nil: // then that record is not returned either
		v.err = &Error{Batch: v.batch.BaseOffset(), Err: v.records.Err()}
		v.left = 0
	case r.Offset < v.asked: // the batch begins before the requested offset
	case r.Offset < v.Position:
		v.Skipped.Repeated++
	case v.isControl:
		v.Skipped.Control++
		v.Position = r.Offset + 1
	default:
		v.Position = r.Offset + 1
		return true
	}
	return false
}

// Count counts the records that Next would return until the end of the result, and
// advances Position. It stops after the batch in which the count reaches most. It uses
// the record counts in the headers, and reads records only of the batch that contains
// Position and of control batches.
func (v *View) Count(most int64) (n int64, err error) {
	for len(v.rest) > 0 && n < most {
		b, err := batch.Parse(v.rest)
		if err != nil {
			return n, &Error{Batch: v.Position, Err: err}
		}
		v.rest = v.rest[len(b):]
		aborted, err := v.isAborted(b)
		if err != nil {
			return n, err
		}
		if !aborted && !b.IsControl() {
			n += v.wanted(b)
		}
		v.Position = max(v.Position, b.NextOffset())
	}
	if len(v.rest) == 0 {
		v.Position = v.end
	}
	return n, nil
}

// NextBatch returns the next batch of the result, or nil at its end, and reports whether its transaction
// was aborted. Use it instead of Next. It does not change Position.
func (v *View) NextBatch() (b batch.Batch, aborted bool, err error) {
	if len(v.rest) == 0 {
		return nil, false, nil
	}
	if b, err = batch.Parse(v.rest); err != nil {
		return nil, false, &Error{Batch: v.Position, Err: err}
	}
	v.rest = v.rest[len(b):]
	aborted, err = v.isAborted(b)
	return b, aborted, err
}

// Record returns the current record. Its Key, Value and Headers are valid until Next
// reaches another batch or the end of the result.
func (v *View) Record() *batch.Record { return v.records.Record() }

// Decoder returns what has decoded Record, and the number of bytes that follow its batch in the result.
func (v *View) Decoder() (_ *batch.Records, following int) { return &v.records, len(v.rest) }

// Batch returns the batch that contains Record.
func (v *View) Batch() batch.Batch { return v.batch }

// Err returns an *Error if the iteration ended at a damaged batch, or nil.
func (v *View) Err() error { return v.err }

// beginBatch advances to the next batch, and skips it if its transaction was aborted.
func (v *View) beginBatch() error {
	b, err := batch.Parse(v.rest)
	if err != nil {
		return &Error{Batch: v.Position, Err: err}
	}
	v.batch, v.rest = b, v.rest[len(b):]
	if v.Isolation == log.ReadCommitted {
		aborted, err := v.isAborted(b)
		if err != nil {
			return err
		}
		if aborted {
			v.Skipped.Aborted += v.wanted(b)
			v.Position = b.NextOffset()
			return nil
		}
	}
	if b.RecordCount() == 0 { // emptied by compaction
		return nil
	}
	v.decode(b)
	v.left = b.RecordCount()
	v.isControl = b.IsControl()
	return nil
}

// isAborted reports whether a consumer at this isolation level skips the whole batch. It
// updates the set of aborting producers.
func (v *View) isAborted(b batch.Batch) (bool, error) {
	id := b.ProducerID()
	if v.Isolation != log.ReadCommitted || id < 0 {
		return false, nil
	}
	for v.begun < len(v.waiting) && v.waiting[v.begun].First <= b.LastOffset() {
		if v.aborting == nil {
			v.aborting = map[int64]struct{}{}
		}
		v.aborting[v.waiting[v.begun].ProducerID] = struct{}{}
		v.begun++
	}
	ends, err := v.isAbortMarker(b)
	if ends {
		delete(v.aborting, id)
		return false, nil
	}
	_, aborted := v.aborting[id]
	return b.IsTransactional() && aborted, err
}

// isAbortMarker reports whether b is an ABORT marker. It reads only the key of the first
// record.
func (v *View) isAbortMarker(b batch.Batch) (bool, error) {
	if !b.IsControl() || b.RecordCount() == 0 {
		return false, nil
	}
	v.decode(b)
	if !v.records.Next() {
		return false, &Error{Batch: b.BaseOffset(), Err: v.records.Err()}
	}
	_, kind, err := batch.ReadControl(v.records.Record().Key)
	if err != nil {
		return false, &Error{Batch: b.BaseOffset(), Err: err}
	}
	return kind == batch.ControlAbort, nil
}

// decode starts the iteration over the records of b.
func (v *View) decode(b batch.Batch) {
	if b.Codec() != batch.CodecNone {
		v.offerRecords()
		v.isUnpacked = true
	}
	v.records.Limit = RecordBytesMax
	v.records.Reset(b)
}

// wanted returns the number of records of a batch from the position on.
func (v *View) wanted(b batch.Batch) (n int64) {
	if b.BaseOffset() >= v.Position {
		return max(int64(b.RecordCount()), 0)
	}
	for v.decode(b); v.records.Next(); {
		if v.records.Record().Offset >= v.Position {
			n++
		}
	}
	return n
}

// End returns the end of the offsets that an isolation level shows.
func End(f log.Frontiers, i log.Isolation) int64 {
	if i == log.ReadCommitted {
		return f.LastStable
	}
	return f.HighWatermark
}
