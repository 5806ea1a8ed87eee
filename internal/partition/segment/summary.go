package segment

import (
	"math"
	"sort"

	"github.com/oncelog/oncelog/index"
	"github.com/oncelog/oncelog/internal/vfs"
)

// A search passes over most segments, and needs only a few numbers of each. A sealed segment gets these summaries
// once, by a glance at its files, and keeps them. If the glance finds anything unusual, the segment is opened, which
// checks its indexes completely and rebuilds those that are damaged.

// aborts summarizes a transaction index.
type aborts struct {
	firstMin   int64 // the smallest first offset
	lastStable int64 // that of the last entry
}

var noAborts = aborts{firstMin: math.MaxInt64, lastStable: -1}

func abortsOf(txns *index.Txn) *aborts {
	last, ok := txns.Last()
	if !ok {
		return &noAborts
	}
	return &aborts{firstMin: txns.MinFirst(), lastStable: last.LastStable}
}

// MayHaveAborted reports whether the transaction index may have entries, now or after further appends. It does no I/O.
func (s *Segment) MayHaveAborted() bool {
	if known := s.aborts.Load(); known != nil {
		return *known != noAborts
	}
	return s.Unsealed() || !s.listsNoAborts()
}

// listsNoAborts reports whether the segment has an offset index and no transaction index, which means that nothing was
// aborted. It looks at both at once, because RepairIndexes may be adding them.
func (s *Segment) listsNoAborts() bool {
	s.pathsMu.Lock()
	defer s.pathsMu.Unlock()
	return s.paths[KindOffsetIndex] != "" && s.paths[KindTxnIndex] == ""
}

// AbortedMin returns the smallest first offset of the aborted transactions whose marker is in this segment, or
// math.MaxInt64 if there are none.
func (s *Segment) AbortedMin() (int64, error) {
	if known := s.aborts.Load(); known != nil {
		return known.firstMin, nil
	}
	if s.Unsealed() {
		h, err := s.Acquire()
		if err != nil {
			return 0, err
		}
		least := min(h.Txns.MinFirst(), h.filedTxns.entries().abortedMin)
		return least, h.Release()
	}
	found, err := s.readAborts()
	if err != nil {
		return 0, err
	}
	s.aborts.CompareAndSwap(nil, found) // That of a rebuilt index stays.
	return found.firstMin, nil
}

// EndsAbortedBelow reports whether the segment shows that no later one has an aborted transaction which begins below
// an offset. It knows that only after AbortedMin.
func (s *Segment) EndsAbortedBelow(offset int64) bool {
	known := s.aborts.Load()
	return known != nil && known.lastStable >= offset
}

// readAborts returns the summary of the transaction index of a sealed segment.
func (s *Segment) readAborts() (found *aborts, err error) {
	if !s.MayHaveAborted() {
		return &noAborts, nil
	}
	isRead := s.glance(func(g *glance) bool {
		txns, err := s.readTxns()
		if err != nil {
			return false
		}
		found = abortsOf(txns)
		return s.checkMarker(g.log, g.lookup, txns) == nil
	})
	if isRead {
		return found, nil
	}
	h, err := s.Acquire()
	if err != nil {
		return nil, err
	}
	defer h.Release() // The files were only read.
	txns, err := h.AllTxns()
	if err != nil {
		return nil, err
	}
	return abortsOf(txns), nil
}

// glanceAtTimes returns the last entry of the time index of a sealed segment, if the log confirms it.
func (s *Segment) glanceAtTimes() (last index.TimeEntry, ok bool) {
	ok = s.glance(func(g *glance) bool {
		f, err := s.env.FS.Open(s.Path(KindTimeIndex))
		if err != nil {
			return false
		}
		defer f.Close() // It is only read.
		n := g.count(f, index.TimeEntrySize)
		times, err := index.ViewTime(s.Base, g.read(f, max(n-2, 0), n, index.TimeEntrySize))
		if err != nil || times.Len() == 0 {
			return false
		}
		last, _ = times.Last()
		end := g.lookup(math.MaxInt64)
		if end.Pos > 0 && s.CheckEntry(g.log, end) != nil {
			return false
		}
		known, _ := checkTime(g.log, s.Size(), g.lookup(last.Offset).Pos, last)
		return known && checkLastTimes(g.log, s.Size(), end.Pos, last.Timestamp) == nil
	})
	return last, ok
}

// glance reads single index entries and batch headers of a sealed segment that is not open.
type glance struct {
	base         int64
	log, offsets vfs.File
	hasFailed    bool // A file could not be read, or is invalid.
}

// glance calls look, and reports whether its results are valid. It returns no error, because its caller then opens
// the segment and gets the error there.
func (s *Segment) glance(look func(*glance) bool) bool {
	if s.handle.Load() != nil || s.wrong.Load() {
		return false
	}
	log, err := s.env.FS.Open(s.Path(KindLog))
	if err != nil {
		return false
	}
	defer log.Close() // It is only read.
	offsets, err := s.env.FS.Open(s.Path(KindOffsetIndex))
	if err != nil {
		return false
	}
	defer offsets.Close() // It is only read.
	g := &glance{base: s.Base, log: log, offsets: offsets}
	if !look(g) || g.hasFailed || s.Unreplaced() != nil {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return !s.retired // Otherwise the names may have led to the files of another segment.
}

// count returns the number of entries in an index file.
func (g *glance) count(f vfs.File, entrySize int) int {
	size, err := f.Size()
	if err != nil || size%int64(entrySize) != 0 || size > math.MaxInt32 {
		g.hasFailed = true
		return 0
	}
	return int(size) / entrySize
}

// read returns the entries [from, to) of an index file.
func (g *glance) read(f vfs.File, from, to, entrySize int) []byte {
	b := make([]byte, (to-from)*entrySize)
	if n, _ := f.ReadAt(b, int64(from*entrySize)); n < len(b) {
		g.hasFailed = true
	}
	return b
}

// lookup does the same as index.Offset.Lookup.
func (g *glance) lookup(offset int64) index.OffsetEntry {
	found := index.OffsetEntry{Offset: g.base}
	sort.Search(g.count(g.offsets, index.OffsetEntrySize), func(i int) bool {
		x, err := index.ViewOffset(g.base, g.read(g.offsets, i, i+1, index.OffsetEntrySize))
		if err != nil {
			g.hasFailed = true
			return true
		}
		if x.At(0).Offset > offset {
			return true
		}
		found = x.At(0)
		return false
	})
	return found
}
