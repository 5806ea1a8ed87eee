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
