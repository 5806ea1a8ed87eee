package segment

import (
	"github.com/oncelog/oncelog/index"
	"github.com/oncelog/oncelog/internal/vfs"
)

// The methods in this file use the indexes of a handle together with the entries that only their files have.

// Find does the same as index.Offset.Lookup. With an error it returns the start of the segment.
func (h *Handle) Find(offset int64) (index.OffsetEntry, error) {
	f := h.filedOffsets
	if f == nil || offset >= f.next.Offset {
		return h.Offsets.Lookup(offset), nil
	}
	older, err := f.acquire(h.File)
	if err != nil {
		return index.OffsetEntry{Offset: f.segment.Base}, err
	}
	e := older.Offsets.Lookup(offset)
	return e, older.Release()
}

// Lookup is Find for a caller that can do without the entry.
func (h *Handle) Lookup(offset int64) index.OffsetEntry {
	e, _ := h.Find(offset)
	return e
}

// AfterPos does the same as index.Offset.AfterPos. It leaves out entries that cannot be read.
func (h *Handle) AfterPos(pos int64) (index.OffsetEntry, bool) {
	if f := h.filedOffsets; f != nil && pos < f.next.Pos {
		if older, err := f.acquire(h.File); err == nil {
			e, ok := older.Offsets.AfterPos(pos)
			_ = older.Release() // The files were only read.
			if ok {
				return e, true
			}
		}
	}
	return h.Offsets.AfterPos(pos)
}

// lookupTime does the same as index.Time.Lookup. It leaves out entries that cannot be read.
func (h *Handle) lookupTime(ms int64) index.TimeEntry {
	e := h.Times.Lookup(ms)
	if e.Timestamp >= 0 || h.filedOffsets.entries().count[KindTimeIndex] == 0 {
		return e
	}
	if older, err := h.filedOffsets.acquire(h.File); err == nil {
		e = older.Times.Lookup(ms)
		_ = older.Release() // The files were only read.
	}
	return e
}

// Overlapping does the same as index.Txn.Overlapping.
func (h *Handle) Overlapping(dst []index.AbortedTxn, from, upper int64) (_ []index.AbortedTxn, complete bool, err error) {
	if f := h.filedTxns; f != nil && from <= f.lastMarker && f.abortedMin < upper {
		older, err := f.acquire(h.File)
		if err != nil {
			return dst, false, err
		}
		dst, complete = older.Txns.Overlapping(dst, from, upper)
		if err := older.Release(); err != nil || complete {
			return dst, complete, err
		}
	}
	dst, complete = h.Txns.Overlapping(dst, from, upper)
	return dst, complete, nil
}

// OffsetsBelow returns the offset and time index with all entries below an offset.
func (h *Handle) OffsetsBelow(end int64) (offsets *index.Offset, times *index.Time, err error) {
	if h.filedOffsets == nil {
		return h.truncated(end)
	}
	offsets, times, err = h.copyFiledOffsets(end)
	if err != nil {
		return nil, nil, err
	}
	return offsets, times, h.appendOffsetsTo(offsets, times, end)
}

// TxnsBelow returns the transaction index with all entries whose marker is below an offset.
func (h *Handle) TxnsBelow(end int64) (*index.Txn, error) {
	if h.filedTxns == nil {
		return h.Txns.Truncated(end), nil
	}
	txns, err := h.copyFiledTxns(end)
	if err != nil {
		return nil, err
	}
	return txns, h.appendTxnsTo(txns, 0, end)
}

// truncated returns the offset and time index of the handle with the entries below offset.
func (h *Handle) truncated(offset int64) (offsets *index.Offset, times *index.Time, err error) {
	defer vfs.CatchFault(vfs.ExpectFault(), &err)
	return h.Offsets.Truncated(offset), h.Times.Truncated(offset), nil
}

// copyFiledOffsets returns new indexes with the filed entries below an offset.
func (h *Handle) copyFiledOffsets(end int64) (*index.Offset, *index.Time, error) {
	f := h.filedOffsets
	if older := f.loaded.Load(); older != nil && len(older.mappings) > 0 {
		f.evict() // A copy must not pass on damage that the files have got since they were mapped.
	}
	older, err := f.acquire(h.File)
	if err != nil {
		return nil, nil, err
	}
	defer older.Release() // The files were only read.
	return older.truncated(end)
}

// copyFiledTxns returns a new index with the filed entries whose marker is below an offset.
func (h *Handle) copyFiledTxns(end int64) (*index.Txn, error) {
	older, err := h.filedTxns.acquire(h.File)
	if err != nil {
		return nil, err
	}
	txns := older.Txns.Truncated(end)
	return txns, older.Release()
}

// appendOffsetsTo appends the entries in memory that are below an offset to other indexes.
func (h *Handle) appendOffsetsTo(offsets *index.Offset, times *index.Time, end int64) error {
	for i := 0; i < h.Offsets.Len() && h.Offsets.At(i).Offset < end; i++ {
		if err := offsets.Append(h.Offsets.At(i)); err != nil {
			return err
		}
	}
	for i := 0; i < h.Times.Len() && h.Times.At(i).Offset < end; i++ {
		if _, err := times.MaybeAppend(h.Times.At(i)); err != nil {
			return err
		}
	}
	return nil
}

// appendTxnsTo appends the entries in memory whose marker is in [from, end) to another index.
func (h *Handle) appendTxnsTo(txns *index.Txn, from, end int64) error {
	for i := range h.Txns.Len() {
		if t := h.Txns.At(i); t.Last >= from && t.Last < end {
			if err := txns.Append(t); err != nil {
				return err
			}
		}
	}
	return nil
}
