package segment

import (
	"sort"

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
	start, blocks := index.OffsetEntry{Offset: f.segment.Base}, f.blocks[KindOffsetIndex]
	i := blockAt(blocks, offset-start.Offset)
	if i < 0 {
		return start, nil
	}
	older, _, err := f.load(KindOffsetIndex, blocks[i], h.File)
	if err != nil {
		return start, err
	}
	return older.offsets.Lookup(offset), nil
}

// Lookup is Find for a caller that can do without the entry.
func (h *Handle) Lookup(offset int64) index.OffsetEntry {
	e, _ := h.Find(offset)
	return e
}

// AfterPos does the same as index.Offset.AfterPos. It leaves out entries that cannot be read.
func (h *Handle) AfterPos(pos int64) (index.OffsetEntry, bool) {
	f := h.filedOffsets
	if f == nil || pos >= f.next.Pos {
		return h.Offsets.AfterPos(pos)
	}
	blocks := f.blocks[KindOffsetIndex]
	i := sort.Search(len(blocks), func(i int) bool { return blocks[i].pos > pos })
	if i > 0 {
		if older, _, err := f.load(KindOffsetIndex, blocks[i-1], h.File); err == nil {
			if e, ok := older.offsets.AfterPos(pos); ok {
				return e, true
			}
		}
	}
	if i == len(blocks) {
		return f.next, true
	}
	return index.OffsetEntry{Offset: f.segment.Base + blocks[i].key, Pos: blocks[i].pos}, true
}

// lookupTime does the same as index.Time.Lookup. It leaves out entries that cannot be read.
func (h *Handle) lookupTime(ms int64) index.TimeEntry {
	e := h.Times.Lookup(ms)
	blocks := h.filedOffsets.entries().blocks[KindTimeIndex]
	i := blockAt(blocks, ms)
	if e.Timestamp >= 0 || i < 0 {
		return e
	}
	if older, _, err := h.filedOffsets.load(KindTimeIndex, blocks[i], h.File); err == nil {
		return older.times.Lookup(ms)
	}
	return e
}

// Overlapping does the same as index.Txn.Overlapping.
func (h *Handle) Overlapping(dst []index.AbortedTxn, from, upper int64) (_ []index.AbortedTxn, complete bool, err error) {
	if f := h.filedTxns; f != nil && from <= f.lastMarker && f.abortedMin < upper {
		dst, complete, err = f.overlapping(dst, from, upper, h.File)
		if err != nil || complete {
			return dst, complete, err
		}
	} else if f != nil && f.isSealed {
		blocks := f.blocks[KindTxnIndex]
		return dst, blocks[len(blocks)-1].lastStable >= upper, nil
	}
	dst, complete = h.Txns.Overlapping(dst, from, upper)
	return dst, complete, nil
}

// overlapping is Overlapping for the filed entries. It loads only the blocks that may have a result.
func (f *filed) overlapping(dst []index.AbortedTxn, from, upper int64, log vfs.File) (_ []index.AbortedTxn, complete bool, err error) {
	before := len(dst)
	for _, b := range f.blocks[KindTxnIndex] {
		if b.lastMarker >= from && b.firstMin < upper {
			older, isAll, err := f.load(KindTxnIndex, b, log)
			if err != nil {
				return dst, false, err
			}
			if isAll {
				dst, complete = older.txns.Overlapping(dst[:before], from, upper)
				return dst, complete, nil
			}
			dst, _ = older.txns.Overlapping(dst, from, upper)
		}
		if b.lastStable >= upper {
			return dst, true, nil
		}
	}
	return dst, false, nil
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
	older, err := h.filedOffsets.loadAll(h.File)
	if err != nil {
		return nil, nil, err
	}
	return older.offsets.Truncated(end), older.times.Truncated(end), nil
}

// copyFiledTxns returns a new index with the filed entries whose marker is below an offset.
func (h *Handle) copyFiledTxns(end int64) (*index.Txn, error) {
	older, err := h.filedTxns.loadAll(h.File)
	if err != nil {
		return nil, err
	}
	return older.txns.Truncated(end), nil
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
