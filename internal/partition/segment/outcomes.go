package segment

import (
	"hash/crc32"

	"github.com/oncelog/oncelog/index"
)

// Outcomes is how the transactions with records in a segment ended, as a scan of the log has found.
// It takes the place of the transaction indexes for those records. It is immutable.
type Outcomes struct {
	Until   int64      // it covers the records below this offset
	Aborted *index.Txn // nil if Until is negative
	Lost    []LostOutcome
}

// LostOutcome is a transaction whose marker is lost.
type LostOutcome struct {
	ProducerID int64
	First      int64 // offset of its first batch in the segment
	Err        error // what is missing
}

// txnSumOf returns the checksum of the content of a transaction index. It is never 0.
func txnSumOf(content []byte) uint64 { return 1<<32 | uint64(crc32.ChecksumIEEE(content)) }

// RebuildTxns rebuilds the transaction index of a sealed segment after the log has contradicted it,
// as RebuildIndexes does with the others.
func (s *Segment) RebuildTxns(cause error) {
	h, err := s.Acquire()
	if err != nil {
		return // the readers of this segment get the error
	}
	defer h.Release()
	if s.rebuildIndexes(true) {
		s.report([]unusable{{s.Path(KindTxnIndex), cause}})
	}
}

// ReplaceTxns gives an unsealed segment a transaction index that was rebuilt up to an offset, and adds the later
// entries to it. The next flush writes a new file. Only the writer may call it, and no flush may be in progress.
func (s *Segment) ReplaceTxns(rebuilt *index.Txn, until int64) error {
	a := s.active
	for i := range a.txns.Len() {
		if t := a.txns.At(i); t.Last >= until {
			if err := rebuilt.Append(t); err != nil {
				return err
			}
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	old := s.handle.Load()
	if old == nil {
		return ErrGone
	}
	h := &Handle{File: old.File, Offsets: old.Offsets, Times: old.Times, Txns: rebuilt, writable: old.writable, borrowed: old}
	h.refs.Store(1)
	s.handle.Store(h)
	a.txns = rebuilt
	a.written[KindTxnIndex-KindOffsetIndex] = -1
	return nil
}
