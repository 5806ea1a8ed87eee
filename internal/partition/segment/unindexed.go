package segment

import (
	"bytes"
	"errors"
	"io/fs"

	"github.com/oncelog/oncelog/internal/vfs"
)

// Recovery trusts the index files below the recovery point, and rebuilds those that are missing. On a full disk, a
// segment therefore removes the files that it cannot bring up to date, which takes no space.

// RemoveIndexes durably removes the index files of an unsealed segment. Memory has all their entries then, and FlushIndexes
// writes them again. Only one of these calls at a time is allowed.
func (s *Segment) RemoveIndexes() error {
	if err := s.restoreEntries(); err != nil {
		return err
	}
	s.active.written = unwritten
	// An offset index without an index of aborted transactions means that none was aborted, so it goes first.
	for _, kinds := range [][]Kind{{KindOffsetIndex}, {KindTimeIndex, KindTxnIndex}} {
		if err := s.removeFiles(kinds); err != nil {
			return err
		}
	}
	return nil
}

// removeFiles removes files of the segment, and syncs the directory. It also does that if they are gone already,
// because an earlier process may have removed them without a sync.
func (s *Segment) removeFiles(kinds []Kind) error {
	for _, k := range kinds {
		if err := s.env.FS.Remove(s.Path(k)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return vfs.NoSpace(err)
		}
		s.pathsMu.Lock()
		s.paths[k] = ""
		s.pathsMu.Unlock()
	}
	return s.env.FS.SyncDir(s.env.Dir)
}

// IsTxnIndexFiled reports whether the file of an unsealed segment lists exactly its aborted transactions. A missing
// file lists none.
func (s *Segment) IsTxnIndexFiled() bool {
	h := s.handle.Load()
	if h == nil {
		return false
	}
	dropped := h.filedTxns.entries()
	if dropped.count[KindTxnIndex]+h.Txns.Len() == s.active.written[KindTxnIndex] {
		return true
	}
	content, err := vfs.ReadFile(s.env.FS, s.Path(KindTxnIndex), txnIndexMax)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return false
	}
	_, rest, ok := dropped.cut(KindTxnIndex, content)
	return ok && bytes.Equal(rest, h.Txns.AppendTo(nil, 0))
}

// HasDamagedFiles reports whether a reader has found an index file of an unsealed segment damaged. FlushIndexes
// replaces it.
func (s *Segment) HasDamagedFiles() bool { return s.wrong.Load() && s.Unsealed() }

// SealWithoutIndexes is Seal for a full disk. The segment has no index files afterwards. Its next reader rebuilds the
// indexes in memory, and RepairIndexes writes them.
func (s *Segment) SealWithoutIndexes() error {
	if err := s.RemoveIndexes(); err != nil {
		return err
	}
	s.leftOut.Store(true)
	return s.endActive()
}

// LacksIndexes reports whether RepairIndexes has work to do.
func (s *Segment) LacksIndexes() bool {
	isIndexed := s.has(KindOffsetIndex) && s.has(KindTimeIndex) && !s.wrong.Load()
	return !isIndexed && !s.Unsealed()
}

// endActive turns an unsealed segment into a sealed one, whose files are opened at its next use.
func (s *Segment) endActive() error {
	s.timesMu.Lock()
	times := s.active.indexer.Times
	s.times = &times
	s.timesMu.Unlock()
	s.mu.Lock()
	s.active = nil
	s.buffer.Store(nil)
	h := s.handle.Swap(nil)
	s.mu.Unlock()
	if h == nil {
		return nil
	}
	return h.end()
}
