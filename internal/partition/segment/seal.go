package segment

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/index"
	"github.com/oncelog/oncelog/internal/vfs"
)

// Sync makes the published bytes durable in the file, if they are not yet. Only one call
// at a time is allowed. If it fails, the caller must disable appends of the log.
func (s *Segment) Sync() error { return s.SyncTo(s.size.Load()) }

// SyncTo does the same as Sync for the bytes below size.
func (s *Segment) SyncTo(size int64) error {
	if s.synced.Load() >= size {
		return nil
	}
	if err := s.WriteBack(size); err != nil {
		return err
	}
	h, err := s.Acquire()
	if err != nil {
		return err
	}
	err = errors.Join(h.File.Datasync(), h.Release())
	if err == nil {
		s.synced.Store(size)
	}
	return err
}

// EndTimes adds the last entry of the time index. Only the writer may call it.
func (s *Segment) EndTimes() error {
	s.timesMu.Lock()
	defer s.timesMu.Unlock()
	return s.active.indexer.Finish()
}

// Unsealed reports whether the segment still has the state of an active one.
func (s *Segment) Unsealed() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.active != nil
}

// Trim removes the allocated space after the published bytes and syncs the file. No
// append may follow.
func (s *Segment) Trim() error {
	size := s.size.Load()
	if extended := s.EndGrowth(); extended || s.growth.allocated.Load() > size {
		if err := s.active.file.Truncate(size); err != nil {
			return vfs.NoSpace(err)
		}
		s.growth.reset(size)
	}
	if err := s.active.file.Sync(); err != nil {
		return err
	}
	s.synced.Store(size)
	return nil
}

// Seal writes the indexes and seals the segment. Its indexes are mapped at the next use.
// Call EndTimes and Trim first. Only one call at a time is allowed; readers are not
// affected. After ErrNoSpace it can be called again.
func (s *Segment) Seal() error {
	if err := s.restoreEntries(); err != nil {
		return err
	}
	x := s.active.indexer
	if err := s.WriteIndexes(x.Offsets, x.TimeIndex, s.active.txns); err != nil {
		return err
	}
	s.wrong.Store(false)
	s.setIndexPaths(s.active.txns)
	return s.endActive()
}

// setIndexPaths records which index files exist.
func (s *Segment) setIndexPaths(txns *index.Txn) {
	s.pathsMu.Lock()
	defer s.pathsMu.Unlock()
	for k := KindOffsetIndex; k < KindSnapshot; k++ {
		s.paths[k] = filepath.Join(s.env.Dir, FileName(s.Base, k))
	}
	if txns.Len() == 0 {
		s.paths[KindTxnIndex] = ""
	}
}

// CreateIndexes creates empty files for the offset and time index of a segment without batches,
// unless they exist. The caller must sync the directory.
func (s *Segment) CreateIndexes() error {
	for _, k := range []Kind{KindOffsetIndex, KindTimeIndex} {
		f, err := s.env.FS.OpenFile(s.Path(k), os.O_RDWR|os.O_CREATE, 0o644)
		if err != nil {
			return vfs.NoSpace(err)
		}
		if err := f.Close(); err != nil {
			return err
		}
	}
	return nil
}

// ContinueFiles lets FlushIndexes add to the index files of a segment that was just opened, so that its cost does not
// depend on their size. The files must be durable, and must have exactly so many entries. Only the time index may
// have one more, from EndTimes. The next entry overwrites that one, which neither recovery nor a reader of an unsealed
// segment uses, because it lies beyond the offset index.
func (s *Segment) ContinueFiles(entries [KindSnapshot]int) {
	for k, n := range entries {
		if n > 0 { // Otherwise the file may be missing.
			s.active.written[k] = n
		}
	}
}

// FlushIndexes writes the missing entries to the index files of the active segment and
// syncs them, but not the directory. Entries of batches that a crash loses do no harm,
// because recovery ignores entries above the recovery point. Without ContinueFiles, a
// file from before the segment was opened is replaced, and never truncated or overwritten,
// because a reader in this or another process may have mapped it. After ErrNoSpace another
// call writes the rest. Only one call at a time is allowed. Checkpoints call it during appends.
// Old entries leave memory once they are written.
func (s *Segment) FlushIndexes() error {
	a := s.active
	if s.wrong.Swap(false) {
		a.written = unwritten
	}
	if a.written[KindOffsetIndex] < 0 || a.written[KindTimeIndex] < 0 {
		if err := s.restoreOffsets(); err != nil {
			return err
		}
	}
	s.timesMu.Lock() // the time index must have all entries that those of the offset index call for
	times, offsets := a.indexer.TimeIndex.Len(), a.indexer.Offsets.Len()
	s.timesMu.Unlock()
	// This is the order that replaceIndex requires.
	if _, err := s.FlushTxnIndex(); err != nil {
		return err
	}
	h := s.handle.Load()
	if h == nil {
		return ErrGone
	}
	err := s.flushIndex(KindTimeIndex, h.filedOffsets, times, h.Times.AppendTo)
	if err == nil {
		err = s.flushIndex(KindOffsetIndex, h.filedOffsets, offsets, h.Offsets.AppendTo)
	}
	if errors.Is(err, errCannotGrow) {
		return s.FlushIndexes()
	}
	if err != nil {
		return err
	}
	return s.dropOffsets(h, a.written)
}

// FlushTxnIndex does the same as FlushIndexes for the index of aborted transactions only,
// and reports whether there was anything to write.
func (s *Segment) FlushTxnIndex() (bool, error) {
	a := s.active
	if a.written[KindTxnIndex] < 0 {
		if err := s.restoreTxns(); err != nil {
			return false, err
		}
	}
	h := s.handle.Load()
	if h == nil {
		return false, ErrGone
	}
	before := a.written[KindTxnIndex]
	err := s.flushIndex(KindTxnIndex, h.filedTxns, h.Txns.Len(), h.Txns.AppendTo)
	if errors.Is(err, errCannotGrow) {
		return s.FlushTxnIndex()
	}
	if err != nil {
		return true, err
	}
	return a.written[KindTxnIndex] != before, s.dropTxns(h, a.written[KindTxnIndex])
}

// flushIndex writes what a file lacks of the first inMemory entries that follow the filed ones.
func (s *Segment) flushIndex(k Kind, f *filed, inMemory int, appendTo func(dst []byte, from int) []byte) error {
	a, dropped, entrySize := s.active, f.entries().count[k], entrySizes[k]
	n := dropped + inMemory
	if n == a.written[k] {
		return nil
	}
	from := max(a.written[k], 0)
	// The index can grow meanwhile, so take only the first n entries.
	entries := appendTo(nil, from-dropped)[:(n-from)*entrySize]
	var err error
	switch {
	case a.written[k] > 0:
		err = s.growIndex(k, entries, int64(from*entrySize))
		if errors.Is(err, errIndexUnsynced) || errors.Is(err, errCannotGrow) {
			a.written[k] = -1 // the next call writes a new file
		}
	case k == KindTxnIndex && n == 0: // an empty file is not created, but an outdated one is emptied
		if _, err = s.env.FS.Stat(s.Path(k)); err == nil {
			err = s.replaceIndex(k, nil)
		} else if errors.Is(err, fs.ErrNotExist) {
			err = nil
		}
	default:
		err = s.replaceIndex(k, entries)
	}
	if err == nil {
		a.written[k] = n
	}
	return vfs.NoSpace(err)
}

// errIndexUnsynced marks the failed sync of an index file, after which that file cannot be made durable.
var errIndexUnsynced = errors.New("the index is not durable")

// errCannotGrow means that an index file was removed or belongs to another user, so it must be replaced.
var errCannotGrow = errors.New("the index cannot be opened for writing")

// growIndex writes entries at pos, after those that an index file is known to have.
func (s *Segment) growIndex(k Kind, entries []byte, pos int64) error {
	f, err := s.env.FS.OpenFile(s.Path(k), os.O_RDWR, 0)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) {
		return errCannotGrow
	}
	if err != nil {
		return err
	}
	if _, err = f.WriteAt(entries, pos); err == nil {
		if err = f.Sync(); err != nil {
			err = fmt.Errorf("%w: %w", errIndexUnsynced, vfs.SyncCause(err))
		}
	}
	return errors.Join(err, f.Close())
}

// replaceIndex writes a new index file. An offset index without an index of aborted
// transactions means that none was aborted. So if a segment has neither, the index of
// aborted transactions must be written first, and its name must be durable before the
// offset index exists.
func (s *Segment) replaceIndex(k Kind, content []byte) error {
	path := s.Path(k)
	if err := vfs.WriteTemp(s.env.FS, path+".tmp", content); err != nil {
		// On a full disk the partial file would use space. If its removal fails, it does
		// no harm.
		_ = s.env.FS.Remove(path + ".tmp")
		return err
	}
	if err := s.env.FS.Rename(path+".tmp", path); err != nil || k != KindTxnIndex || len(content) == 0 {
		return err
	}
	if _, err := s.env.FS.Stat(s.Path(KindOffsetIndex)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return vfs.SyncCause(s.env.FS.SyncDir(s.env.Dir)) // The next attempt writes a new file.
}

// RewriteLength sets the length of a file so that the next sync stores it, even if the
// file already has that length. After a failed sync the system can consider the length
// stored although it is not.
func RewriteLength(f vfs.File, size int64) error {
	if err := f.Truncate(size + 1); err != nil {
		return err
	}
	return f.Truncate(size)
}

// Truncated truncates the segment at byte size, where the batch with the given base
// offset starts, and returns a new active segment. It truncates and syncs the file, and
// removes index entries at or above offset. The old segment ends there too and stays
// readable. The caller retires it after replacing it in the list of segments. Only the
// writer may call it, and no flush may be in progress.
//
// The index files still have the removed entries, because writing them takes longer the larger
// the segment is. Recovery ignores entries above the recovery point, so the caller must call
// FlushIndexes before that point or a producer snapshot passes offset.
func (s *Segment) Truncated(offset, size, limit int64, interval int) (*Segment, error) {
	s.EndGrowth() // the new segment owns the length of the file
	h, err := s.Acquire()
	if err != nil {
		return nil, err
	}
	defer h.Release()
	// The filed entries stay in their files, unless the cut reaches them.
	filedOffsets, filedTxns, offsetsBelow := h.filedOffsets, h.filedTxns, h.truncated
	if filedOffsets != nil && offset <= filedOffsets.next.Offset {
		filedOffsets, offsetsBelow = nil, h.OffsetsBelow
	}
	offsets, times, err := offsetsBelow(offset)
	if errors.Is(err, vfs.ErrFault) {
		offsets, times, err = Rebuild(h.File, s.Base, size, interval)
	}
	if err != nil {
		return nil, err
	}
	txns := h.Txns.Truncated(offset)
	if filedTxns != nil && offset <= filedTxns.lastMarker {
		filedTxns = nil
		if txns, err = h.TxnsBelow(offset); err != nil {
			return nil, err
		}
	}
	x := NewIndexer(s.Base, offsets, times, int64(interval))
	pairedFrom, err := s.recountTimes(h, x, size)
	if err != nil {
		return nil, err
	}
	n, err := Continue(s.env, SegmentFiles{Base: s.Base, Size: size}, x, txns, size, limit, true)
	if err != nil {
		return nil, err
	}
	n.inherit(filedOffsets, filedTxns)
	n.active.pairedFrom = pairedFrom
	if s.Outcomes.Load() != nil {
		n.Outcomes.Store(&Outcomes{Until: -1})
	}
	s.size.Store(size)                 // before the cut, because readers past the end check the size
	n.growth.allocated.Store(size + 1) // so that Trim cuts
	if err := n.Trim(); err != nil {
		return nil, errors.Join(err, n.Retire())
	}
	n.growth.begin(size, size)
	return n, nil
}

// recountTimes determines the timestamps of x, which has the indexes of the first size bytes of the segment. It
// returns the pairedFrom of these indexes, so that the next truncation need not read the same batches.
func (s *Segment) recountTimes(h *Handle, x *Indexer, size int64) (pairedFrom int64, err error) {
	last, hasEntry := x.Offsets.Last()
	if hasEntry && s.Unsealed() && last.Pos >= s.active.pairedFrom {
		return s.active.pairedFrom, x.recount(h.File, last.Pos, size)
	}
	from, indexed := int64(0), x.Times.Max
	if x.TimeIndex.Len() > 0 {
		from = s.Seek(h, indexed.Offset)
	}
	if err := x.recount(h.File, from, size); err != nil {
		return 0, err
	}
	switch {
	case x.Times.Max == indexed:
		return min(from+1, size), nil
	case hasEntry && x.Times.Max.Offset <= last.Offset: // Recovery reads only the batches from the last entry on.
		return size, x.Finish()
	}
	return size, nil
}

// recount determines the greatest timestamp from the batches after a position, up to which
// the time index is complete, and the timestamp of the first batch.
func (x *Indexer) recount(r vfs.File, from, size int64) error {
	s := NewScanner(r, from, size, false)
	defer s.Close()
	for s.Next() {
		b := s.Batch()
		if t := timeOf(b); t > x.Times.Max.Timestamp {
			x.Times.Max = index.TimeEntry{Timestamp: t, Offset: b.LastOffset()}
		}
	}
	if s.Err() != nil {
		return s.Err()
	}
	first, err := FirstTimestamp(r, size)
	x.Times.First = first
	return err
}

// FirstTimestamp returns the maximum timestamp of the first batch of a segment file, or
// batch.None if there is none.
func FirstTimestamp(r vfs.File, size int64) (int64, error) {
	if size < batch.HeaderSize {
		return batch.None, nil
	}
	var head [batch.HeaderSize]byte
	if _, err := r.ReadAt(head[:], 0); err != nil {
		return 0, err
	}
	return batch.Batch(head[:]).MaxTimestamp(), nil
}
