package storage

import (
	"errors"
	"fmt"

	"github.com/oncelog/oncelog/batch"
)

// ErrFenced reports that a producer, or the marker of its transaction, is older than what
// the partition has seen; see *EpochError.
var ErrFenced = errors.New("oncelog: producer epoch is fenced")

// SequenceError reports that a batch does not continue the sequence of its producer. Err
// is oncelog.ErrOutOfOrder or oncelog.ErrDuplicate.
type SequenceError struct {
	Producer batch.Producer
	Want     int32 // the sequence that would have been accepted
	Got      int32 // the first sequence of the batch
	Err      error
}

func (e *SequenceError) Error() string {
	return fmt.Sprintf("%v: producer %d epoch %d: want %d, got %d", e.Err, e.Producer.ID, e.Producer.Epoch, e.Want, e.Got)
}

func (e *SequenceError) Unwrap() error { return e.Err }

// EpochError reports that a partition knows a newer epoch of a producer. It unwraps to
// ErrFenced.
type EpochError struct {
	Producer batch.Producer
	Current  int16 // of the producer id in this partition
}

func (e *EpochError) Error() string {
	return fmt.Sprintf("%v: producer %d epoch %d, partition has %d", ErrFenced, e.Producer.ID, e.Producer.Epoch, e.Current)
}

func (e *EpochError) Unwrap() error { return ErrFenced }

// Guard lets a transactional batch begin a transaction in a partition: it proves that the
// coordinator was asked after the producer's last transaction ended there. 0 is none.
type Guard uint64

// ProducerInfo is what a partition remembers of a producer. Fields that do not apply are
// -1 (batch.None).
type ProducerInfo struct {
	Producer         batch.Producer
	LastSequence     int32 // -1: no batch of this epoch, or of a coordinator
	OffsetDelta      int32 // last offset minus first of the last batch
	CoordinatorEpoch int32 // -1: no marker so far
	Batches          int   // remembered: 0 to 5; of a snapshot 0 or 1
	LastOffset       int64 // of the last batch; -1 if Batches is 0
	LastTimestamp    int64 // ms since 1970, of the last batch or marker
	TxnFirst         int64 // first offset of the ongoing transaction; -1: none
}

// FirstSequence returns the sequence of the first record of the last batch.
func (i *ProducerInfo) FirstSequence() int32 {
	if i.LastSequence == batch.None {
		return batch.None
	}
	return batch.SubSequence(i.LastSequence, i.OffsetDelta)
}

// OngoingTxn is a transaction that has begun in a partition and has no marker there yet.
type OngoingTxn struct {
	Producer      batch.Producer
	First         int64 // offset of its first batch
	LastTimestamp int64 // ms since 1970, of its last batch
}
