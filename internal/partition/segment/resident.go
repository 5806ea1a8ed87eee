package segment

import (
	"math"
	"sort"

	"github.com/oncelog/oncelog/index"
)

// An unsealed segment keeps in memory the index entries that its files lack, and the newest ones for readers at the
// end of the log. It drops the others, and gets them back before it replaces or removes a file. Only one call at a
// time may drop, restore or flush entries. Appends and reads continue meanwhile.
//
// The indexes of an active segment grow to 0.5% of its size, which is too much to keep for many partitions. More
// entries than the maximums below make the files due within about a minute. Type filed loads the older entries for a
// reader. Loaded entries and sealed segments are closed after one to two minutes without a reader.
//
// Mapping the files for writing, as Kafka does, would need two mappings for each partition at all times. A write to a
// mapping also cannot report a full disk.
//
// After a clean stop, the segment adds to the files that it has found. After a crash, they may have entries of lost
// batches, so the segment replaces them once.
//
// A full disk can make a segment remove its index files. Their entries then stay in memory until there is space again.

// An index that has more than its maximum in memory drops all but the kept entries. The maximums take 28 KiB together,
// since the time index has about as many entries as the offset index at most. The kept entries of the offset index
// cover at least 2 MB with the default interval.
const (
	offsetsMax, offsetsKept = 1000, 490
	txnsMax, txnsKept       = 240, 110
)

// HoldsManyEntries reports whether FlushIndexes would free memory. It takes no lock.
func (s *Segment) HoldsManyEntries() bool {
	h := s.handle.Load()
	return h != nil && h.writable != nil && (h.Offsets.Len() > offsetsMax || h.Txns.Len() > txnsMax)
}

// DropEntries frees the memory of old index entries of an unsealed segment. inFiles has the number of entries with
// which each of its files is known to begin.
func (s *Segment) DropEntries(inFiles [KindSnapshot]int) error {
	old := s.handle.Load()
	if old == nil {
		return ErrGone
	}
	if err := s.dropOffsets(old, inFiles); err != nil {
		return err
	}
	return s.dropTxns(old, inFiles[KindTxnIndex])
}

// dropOffsets cuts the offset and the time index at the same batch, so that each part can be rebuilt alone.
func (s *Segment) dropOffsets(old *Handle, inFiles [KindSnapshot]int) error {
	e := *old.filedOffsets.entries()
	offsets := min(old.Offsets.Len()-offsetsKept, inFiles[KindOffsetIndex]-e.count[KindOffsetIndex])
	if old.Offsets.Len() <= offsetsMax || offsets <= 0 {
		return nil
	}
	e.next = old.Offsets.At(offsets)
	// Memory keeps the entry with the greatest timestamp up to the cut.
	later := sort.Search(old.Times.Len(), func(i int) bool { return old.Times.At(i).Offset > e.next.Offset })
	times := max(min(later-1, inFiles[KindTimeIndex]-e.count[KindTimeIndex]), 0)
	e.add(KindOffsetIndex, old.Offsets.AppendTo(nil, 0), offsets)
	e.add(KindTimeIndex, old.Times.AppendTo(nil, 0), times)
	return s.changeIndexes(func(h *Handle) error {
		h.Offsets = index.LoadOffset(s.Base, h.Offsets.AppendTo(nil, offsets), math.MaxInt64, math.MaxInt64)
		h.Times = index.LoadTime(s.Base, h.Times.AppendTo(nil, times), math.MaxInt64)
		h.filedOffsets = &filed{filedEntries: e, segment: s}
		return nil
	})
}

func (s *Segment) dropTxns(old *Handle, inFile int) error {
	e := *old.filedTxns.entries()
	n := min(old.Txns.Len()-txnsKept, inFile-e.count[KindTxnIndex])
	if old.Txns.Len() <= txnsMax || n <= 0 {
		return nil
	}
	for i := range n {
		e.abortedMin = min(e.abortedMin, old.Txns.At(i).First)
	}
	e.lastMarker = old.Txns.At(n - 1).Last
	e.add(KindTxnIndex, old.Txns.AppendTo(nil, 0), n)
	return s.changeIndexes(func(h *Handle) error {
		h.Txns = index.LoadTxn(s.Base, h.Txns.AppendTo(nil, n), math.MaxInt64)
		h.filedTxns = &filed{filedEntries: e, segment: s}
		return nil
	})
}

// restoreEntries gets all dropped entries back into memory.
func (s *Segment) restoreEntries() error {
	if err := s.restoreOffsets(); err != nil {
		return err
	}
	return s.restoreTxns()
}

// restoreOffsets does that for the offset and time index. Their next flush writes new files, because rebuilt entries
// may differ from the dropped ones.
func (s *Segment) restoreOffsets() error {
	old := s.handle.Load()
	if old == nil || old.filedOffsets == nil {
		return nil
	}
	offsets, times, err := old.copyFiledOffsets(math.MaxInt64)
	if err != nil {
		return err
	}
	s.active.written[KindOffsetIndex] = -1
	s.active.written[KindTimeIndex] = -1
	return s.changeIndexes(func(h *Handle) error {
		err := h.appendOffsetsTo(offsets, times, math.MaxInt64)
		h.Offsets, h.Times, h.filedOffsets = offsets, times, nil
		return err
	})
}

// restoreTxns does the same as restoreOffsets for the transaction index.
func (s *Segment) restoreTxns() error {
	old := s.handle.Load()
	if old == nil || old.filedTxns == nil {
		return nil
	}
	txns, err := old.copyFiledTxns(math.MaxInt64)
	if err != nil {
		return err
	}
	return s.ReplaceTxns(txns, 0)
}

// ReplaceTxns gives an unsealed segment a transaction index that is complete below an offset, and adds the later
// entries in memory to it. The next flush writes a new file.
func (s *Segment) ReplaceTxns(txns *index.Txn, until int64) error {
	s.active.written[KindTxnIndex] = -1
	return s.changeIndexes(func(h *Handle) error {
		err := h.appendTxnsTo(txns, until, math.MaxInt64)
		h.Txns, h.filedTxns = txns, nil
		return err
	})
}

// changeIndexes replaces the handle of an unsealed segment by a changed copy, unless change fails. Appends wait
// meanwhile. A reader of the old handle misses only entries of batches that were appended after it got the handle.
func (s *Segment) changeIndexes(change func(*Handle) error) error {
	old, h, err := s.swapHandle(change)
	if err != nil {
		return err
	}
	if h.filedOffsets != old.filedOffsets {
		old.filedOffsets.end()
	}
	if h.filedTxns != old.filedTxns {
		old.filedTxns.end()
	}
	return old.Release()
}

func (s *Segment) swapHandle(change func(*Handle) error) (old, h *Handle, err error) {
	s.timesMu.Lock()
	defer s.timesMu.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	old = s.handle.Load()
	if old == nil {
		return nil, nil, ErrGone
	}
	h = &Handle{Offsets: old.Offsets, Times: old.Times, Txns: old.Txns, filedOffsets: old.filedOffsets, filedTxns: old.filedTxns}
	if err := change(h); err != nil {
		return nil, nil, err
	}
	h.borrow(old.owner)
	a := s.active
	a.indexer.Offsets, a.indexer.TimeIndex, a.txns = h.Offsets, h.Times, h.Txns
	s.handle.Store(h)
	return old, h, nil
}

// inherit gives a new segment, which nothing uses yet, the filed entries of the one that it continues.
func (s *Segment) inherit(offsets, txns *filed) {
	h := s.handle.Load()
	h.filedOffsets = offsets.copyFor(s)
	h.filedTxns = txns.copyFor(s)
}
