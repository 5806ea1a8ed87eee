package segment

import (
	"math"

	"github.com/oncelog/oncelog/index"
	"github.com/oncelog/oncelog/internal/vfs"
)

// checked is what a sealed segment remembers of index files that have passed all checks, so that closing it does not
// undo them. While the files look the same, the segment maps the offset and time index again without reading them. A
// read compares each entry that it uses with the log anyway. The transaction index has no such comparison, so it is
// read in blocks with checksums. It is immutable.
type checked struct {
	stamps indexStamps
	txns   *filedEntries // nil: none was aborted
}

// indexStamps changes when a program writes or replaces the offset or the time index. The zero value is unknown.
type indexStamps [2]struct {
	identity       vfs.Identity
	size, modified int64
}

func (s *Segment) stampIndexes() (stamps indexStamps) {
	for i, k := range [...]Kind{KindOffsetIndex, KindTimeIndex} {
		info, err := s.env.FS.Stat(s.Path(k))
		if err != nil { // Opening the file reports that.
			return indexStamps{}
		}
		stamps[i].identity = vfs.IdentityOf(info)
		stamps[i].size = info.Size()
		stamps[i].modified = info.ModTime().UnixNano()
	}
	return stamps
}

// openIndexesLocked sets the indexes of h for a sealed segment, and checks them unless it has done that before.
func (s *Segment) openIndexesLocked(h *Handle) (rebuilt []unusable, err error) {
	stamps := s.stampIndexes()
	if c := s.checked; c != nil && c.stamps == stamps {
		if err := s.mapChecked(h, c); err == nil || vfs.IsShortage(err) {
			return nil, err
		}
	}
	s.checked = nil
	rebuilt, err = s.mapIndexes(h)
	if err != nil || len(rebuilt) > 0 || stamps == (indexStamps{}) {
		return rebuilt, err
	}
	s.checked = &checked{stamps: stamps}
	if last, ok := h.Txns.Last(); ok {
		e := &filedEntries{lastMarker: last.Last, abortedMin: h.Txns.MinFirst()}
		e.add(KindTxnIndex, h.Txns.AppendTo(nil, 0), h.Txns.Len())
		s.checked.txns = e
	}
	return nil, nil
}

func (s *Segment) mapChecked(h *Handle, c *checked) (err error) {
	defer vfs.CatchFault(vfs.ExpectFault(), &err)
	var x indexes
	for _, k := range [...]Kind{KindOffsetIndex, KindTimeIndex} {
		content, err := s.mapFile(h, k, false)
		if err == nil {
			err = x.view(k, s.Base, content)
		}
		if err != nil {
			return err
		}
	}
	h.Offsets, h.Times, h.Txns = x.offsets, x.times, index.NewTxn(s.Base)
	if c.txns != nil {
		h.filedTxns = &filed{filedEntries: *c.txns, segment: s, isSealed: true}
	}
	return nil
}

// AcquireWhole is Acquire for a caller that may outlast the files of a sealed segment, as a backup does. If the
// transaction index is only in its file, it opens the segment anew with all checks, which loads that index.
func (s *Segment) AcquireWhole() (*Handle, error) {
	for {
		h, err := s.Acquire()
		if err != nil || h.filedTxns == nil || !h.filedTxns.isSealed {
			return h, err
		}
		_ = h.Release() // The files were only read.
		s.mu.Lock()
		s.checked = nil
		if s.handle.CompareAndSwap(h, nil) {
			_ = h.Release()
		}
		s.mu.Unlock()
	}
}

// checkedTxns returns the whole transaction index of a sealed segment.
func (s *Segment) checkedTxns() (*index.Txn, error) {
	h, err := s.AcquireWhole()
	if err != nil {
		return nil, err
	}
	defer h.Release() // The files were only read, and the transaction index is on the heap.
	return h.AllTxns()
}

// AllTxns returns the whole transaction index, which the caller must not change.
func (h *Handle) AllTxns() (*index.Txn, error) {
	if h.filedTxns == nil {
		return h.Txns, nil
	}
	return h.TxnsBelow(math.MaxInt64)
}
