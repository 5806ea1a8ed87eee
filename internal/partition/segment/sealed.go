package segment

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/index"
	"github.com/oncelog/oncelog/internal/vfs"
)

// unusable is an index that had to be rebuilt.
type unusable struct {
	file  string
	cause error
}

// mapIndexes sets the three indexes of h for a sealed segment. It rebuilds a missing or
// invalid one from the log, in memory. A transaction index that exists but cannot be read
// is an error, because the log may not contain the start of a transaction any more.
func (s *Segment) mapIndexes(h *Handle) (rebuilt []unusable, err error) {
	offsets, times, err := s.mapOffsetsAndTimes(h)
	if err != nil {
		rebuilt = append(rebuilt, unusable{s.Path(KindOffsetIndex), err})
		if offsets, times, err = s.rebuildFrom(h.File); err != nil {
			return rebuilt, err
		}
	}
	h.Offsets, h.Times = offsets, times
	h.Txns, err = s.mapTxns(h)
	if _, wrong := errors.AsType[*index.FormatError](err); !wrong {
		return rebuilt, err
	}
	txns, e := s.env.Txns(s.Base, s.Size())
	if e != nil && h.Txns != nil && !errors.Is(e, ErrGone) {
		return rebuilt, nil // the index is undamaged: a contradiction means that the log is damaged
	}
	h.Txns = txns
	return append(rebuilt, unusable{s.Path(KindTxnIndex), err}), e
}

// report reports indexes that were rebuilt. The caller must not hold a lock.
func (s *Segment) report(rebuilt []unusable) {
	isExpected := s.leftOut.Load() && !s.has(KindOffsetIndex)
	if s.env.Rebuilt == nil || isExpected {
		return
	}
	for _, u := range rebuilt {
		s.env.Rebuilt(u.file, u.cause)
	}
}

func (s *Segment) mapOffsetsAndTimes(h *Handle) (_ *index.Offset, _ *index.Time, err error) {
	defer vfs.CatchFault(vfs.ExpectFault(), &err)
	b, err := s.mapFile(h, KindOffsetIndex, true)
	if err != nil {
		return nil, nil, err
	}
	offsets, err := index.ViewOffset(s.Base, b)
	if err != nil {
		return nil, nil, err
	}
	if last, ok := offsets.Last(); ok {
		if err := s.CheckEntry(h.File, last); err != nil {
			return nil, nil, err
		}
	}
	if err := offsets.Check(); err != nil {
		return nil, nil, err
	}
	if b, err = s.mapFile(h, KindTimeIndex, true); err != nil {
		return nil, nil, err
	}
	times, err := index.ViewTime(s.Base, b)
	if err != nil {
		return nil, nil, err
	}
	if err := times.Check(); err != nil {
		return nil, nil, err
	}
	return offsets, times, CheckTimes(h.File, s.Size(), offsets, times)
}

// txnIndexMax is the size up to which the transaction index of a small segment is read.
// It can be larger than the segment, because compaction may have removed most of the log.
const txnIndexMax = 64 << 20

// mapTxns returns the transaction index. If the index is undamaged but contradicts the
// log, it also returns an *index.FormatError.
func (s *Segment) mapTxns(h *Handle) (*index.Txn, error) {
	txns, err := s.readTxns()
	if err != nil {
		return nil, err
	}
	return txns, s.checkMarker(h.File, h.Offsets.Lookup, txns)
}

// readTxns returns the transaction index, or an *index.FormatError if its file is damaged.
func (s *Segment) readTxns() (*index.Txn, error) {
	sum := s.txnSum.Load()
	if !s.has(KindTxnIndex) {
		if s.listsNoAborts() && (sum == 0 || sum == txnSumOf(nil)) {
			return index.NewTxn(s.Base), nil // without a file there are no aborted transactions
		}
		// Files were lost.
		return nil, &index.FormatError{Reason: "it is missing, and so is the offset index"}
	}
	// Read it instead of mapping it: it is small, it is read completely, and no other
	// file has the aborted transactions.
	b, err := vfs.ReadFile(s.env.FS, s.Path(KindTxnIndex), max(s.Size(), txnIndexMax))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, &index.FormatError{Reason: "the transaction index is gone"}
	case errors.Is(err, vfs.ErrTooLarge):
		return nil, &index.FormatError{Reason: "the transaction index is larger than its log"}
	}
	if err != nil {
		return nil, err
	}
	if sum != 0 && sum != txnSumOf(b) {
		return nil, &index.FormatError{Reason: "the transaction index has changed since it was written"}
	}
	txns, err := index.ViewTxn(s.Base, b)
	if err != nil {
		return nil, err
	}
	if n := txns.Len() * index.TxnEntrySize; n < len(b) {
		return nil, &index.FormatError{Pos: int64(n), Reason: "torn entry in the transaction index of a sealed segment"}
	}
	if err := txns.Check(); err != nil {
		return nil, err
	}
	if last, ok := txns.Last(); ok && last.Last-s.Base > math.MaxInt32 {
		return nil, &index.FormatError{Reason: fmt.Sprintf("a marker at %d, in the segment from %d on", last.Last, s.Base)}
	}
	return txns, nil
}

// checkMarker verifies that the last entry of a transaction index refers to a marker of
// its producer, unless compaction removed the marker.
func (s *Segment) checkMarker(log vfs.File, lookup func(int64) index.OffsetEntry, txns *index.Txn) error {
	last, ok := txns.Last()
	if !ok {
		return nil
	}
	b, _ := findHeader(log, s.Size(), lookup(last.Last).Pos, last.Last) // Readers will get the error.
	if b != nil && (!b.IsControl() || b.ProducerID() != last.ProducerID) {
		return &index.FormatError{Reason: fmt.Sprintf("no marker of producer %d at %d", last.ProducerID, last.Last)}
	}
	return nil
}

// mapFile maps a file read-only. With populate it loads all pages at once, for a caller that reads them all.
func (s *Segment) mapFile(h *Handle, k Kind, populate bool) ([]byte, error) {
	f, err := s.env.FS.Open(s.Path(k))
	if err != nil {
		return nil, err
	}
	defer f.Close()
	size, err := f.Size()
	if err != nil || size == 0 {
		return nil, err
	}
	m, err := f.Map(size, false)
	if err != nil {
		return nil, err
	}
	h.mappings = append(h.mappings, m)
	if !populate {
		return m.Bytes(), nil
	}
	return m.Bytes(), m.Populate()
}

// CheckEntry verifies that a batch that ends at or after the offset of an index entry
// begins at its position. Entries are always checked against the log.
func (s *Segment) CheckEntry(r vfs.File, e index.OffsetEntry) error {
	size := s.Size()
	if e.Pos < 0 || e.Pos+batch.HeaderSize > size {
		return &index.FormatError{Pos: e.Pos, Reason: fmt.Sprintf("entry for offset %d points behind the %d bytes of the log", e.Offset, size)}
	}
	var head [batch.HeaderSize]byte
	if _, err := r.ReadAt(head[:], e.Pos); err != nil {
		return err
	}
	return s.CheckHead(r, head[:], size, e)
}

// CheckHead does the same as CheckEntry for a caller that has already read the header at
// the position of the entry, in a segment of size bytes.
func (s *Segment) CheckHead(r io.ReaderAt, head []byte, size int64, e index.OffsetEntry) error {
	n, err := batch.Frame(head)
	b := batch.Batch(head)
	if err != nil || e.Pos+n > size || b.LastOffset() > e.Offset || b.BaseOffset() < s.Base || b.LastOffsetDelta() < 0 {
		return &index.FormatError{Pos: e.Pos, Reason: fmt.Sprintf("entry for offset %d points at no batch that holds it", e.Offset)}
	}
	if b.LastOffset() == e.Offset {
		return nil
	}
	// Before Kafka 4.1 an entry had the last offset of an append, which could have
	// several batches. Also, the base offset in the header can be wrong, because no
	// checksum covers it.
	var next [batch.HeaderSize]byte
	for pos := e.Pos + n; pos+batch.HeaderSize <= size && b.LastOffset() < e.Offset; pos += n {
		if _, err := r.ReadAt(next[:], pos); err != nil {
			return err
		}
		if n, err = batch.Frame(next[:]); err != nil {
			break
		}
		b = batch.Batch(next[:])
	}
	if b.LastOffset() != e.Offset {
		return &index.FormatError{Pos: e.Pos, Reason: fmt.Sprintf("entry for offset %d points at batches that end at others", e.Offset)}
	}
	return nil
}

// Seek returns a position from which a scan finds the batch with offset: the position
// from the index if there is a matching batch, otherwise the start of the segment.
func (s *Segment) Seek(h *Handle, offset int64) int64 {
	e := h.Lookup(offset)
	if e.Pos == 0 {
		return 0
	}
	err := s.CheckEntry(h.File, e)
	if err == nil {
		return e.Pos
	}
	if _, wrong := errors.AsType[*index.FormatError](err); wrong {
		s.RebuildIndexes(err)
	}
	return 0
}

// SeekTime returns an offset from which a scan finds the first record after the time ms:
// the offset from the time index if the batch there has the timestamp of the entry,
// otherwise the base offset.
func (s *Segment) SeekTime(h *Handle, ms int64) int64 {
	e := h.lookupTime(ms)
	if e.Offset < 0 {
		s.RebuildIndexes(vfs.ErrFault)
		return s.Base
	}
	if e.Offset <= s.Base {
		return s.Base
	}
	known, err := checkTime(h.File, s.Size(), s.Seek(h, e.Offset), e)
	if known {
		return e.Offset
	}
	if _, wrong := errors.AsType[*index.FormatError](err); wrong {
		s.RebuildIndexes(err)
	}
	return s.Base
}

// RebuildIndexes rebuilds the offset and time index of a sealed segment from the log, after a
// reader has found a wrong entry. It does not change existing handles. If the indexes
// cannot be rebuilt now, the old ones stay in use until the next wrong entry is found.
func (s *Segment) RebuildIndexes(cause error) {
	if s.rebuildIndexes(false) {
		s.report([]unusable{{s.Path(KindOffsetIndex), cause}})
	}
}

// rebuildIndexes replaces the handle, and reports whether it did. With txns it also rebuilds a
// transaction index that looks valid.
func (s *Segment) rebuildIndexes(txns bool) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	old := s.handle.Load()
	if old == nil || s.active != nil || s.retired {
		return false
	}
	f, err := s.env.FS.Open(s.Path(KindLog))
	if err != nil {
		return false
	}
	h := &Handle{File: f}
	h.refs.Store(1)
	h.Offsets, h.Times, err = s.rebuildFrom(f)
	if err == nil {
		h.Txns, err = s.mapTxns(h)
		if _, wrong := errors.AsType[*index.FormatError](err); wrong || txns {
			h.Txns, err = s.env.Txns(s.Base, s.Size())
		}
	}
	if err != nil || s.Unreplaced() != nil {
		_ = h.Release() // the file was only read
		return false
	}
	s.handle.Store(h)
	s.checked = nil
	if txns {
		s.txnSum.Store(txnSumOf(h.Txns.AppendTo(nil, 0)))
		s.aborts.Store(abortsOf(h.Txns))
	}
	s.wrong.Store(true)
	_ = old.Release()
	return true
}

// RepairIndexes writes the index files of a sealed segment if the offset or time index is
// missing or one was found unusable. It reports whether it did. It does nothing if the log
// is damaged or cannot be read; errors are those of writing. The caller must sync the
// directory.
func (s *Segment) RepairIndexes() (bool, error) {
	if !s.LacksIndexes() {
		return false, nil
	}
	s.wrong.Store(false) // reset first, so that a failure is not repeated forever
	h, err := s.Acquire()
	if err != nil {
		return false, nil
	}
	defer h.Release()
	offsets, times, err := rebuild(h.File, s.Base, s.Size(), s.env.interval())
	if err != nil {
		return false, nil
	}
	txns, err := h.AllTxns()
	if err != nil {
		return false, nil
	}
	if err := s.WriteIndexes(offsets, times, txns); err != nil {
		s.wrong.Store(true)
		return false, err
	}
	s.setIndexPaths(txns)
	s.wrong.Store(false)
	return true, nil
}

// IndexIntervalBytes is the default distance between the entries of a rebuilt index, in
// bytes.
const IndexIntervalBytes = 4096

func (e *Environment) interval() int {
	if e.IndexIntervalBytes > 0 {
		return e.IndexIntervalBytes
	}
	return IndexIntervalBytes
}

// Rebuild builds the offset and time index for the first size bytes of a segment file,
// like a recovery of Kafka. They end at the first damage, so that the batches before it
// stay readable.
func Rebuild(r vfs.File, base, size int64, interval int) (*index.Offset, *index.Time, error) {
	offsets, times, err := rebuild(r, base, size, interval)
	if _, damage := errors.AsType[*TornError](err); damage {
		err = nil
	}
	return offsets, times, err
}

// rebuild does the same as Rebuild, but returns an error for damage.
func rebuild(r vfs.File, base, size int64, interval int) (*index.Offset, *index.Time, error) {
	x := NewIndexer(base, index.NewOffset(base), index.NewTime(base), int64(interval))
	s := NewScanner(r, 0, size, false)
	defer s.Close()
	sequence, misplaced := NewSequence(r, base, size, base, false), error(nil)
	for s.Next() {
		b := s.Batch()
		if err := b.CheckCRC(); err != nil { // its offsets and timestamp may be anything
			misplaced = &TornError{Pos: s.Pos(), Err: err}
			continue
		}
		if err := sequence.Accept(b, s.Pos()); err != nil && !Misplaced(err) {
			return nil, nil, err
		} else if err != nil {
			misplaced = &TornError{Pos: s.Pos(), Err: err}
			sequence.Skip(b)
			continue
		}
		if err := x.Add(b.LastOffset(), timeOf(b), s.Pos(), len(b)); err != nil {
			return nil, nil, err
		}
	}
	if err := x.Finish(); err != nil {
		return nil, nil, err
	}
	return x.Offsets, x.TimeIndex, cmp.Or(s.Err(), misplaced)
}

// WriteIndexes writes the three complete index files of a segment, each with a temporary
// name that is then renamed. It syncs the files, but not the directory. As in Kafka, an
// empty transaction index has no file.
func (s *Segment) WriteIndexes(offsets *index.Offset, times *index.Time, txns *index.Txn) error {
	entries := txns.AppendTo(nil, 0)
	s.txnSum.Store(txnSumOf(entries))
	for _, x := range []struct {
		kind  Kind
		bytes []byte
	}{ // in the order that replaceIndex requires
		{KindTxnIndex, entries},
		{KindTimeIndex, times.AppendTo(nil, 0)},
		{KindOffsetIndex, offsets.AppendTo(nil, 0)},
	} {
		path := s.Path(x.kind)
		if x.kind == KindTxnIndex && len(x.bytes) == 0 {
			if err := s.env.FS.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
				return vfs.NoSpace(err)
			}
			continue
		}
		if err := s.replaceIndex(x.kind, x.bytes); err != nil {
			return vfs.NoSpace(err)
		}
	}
	return nil
}
