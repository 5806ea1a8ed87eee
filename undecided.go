package oncelog

import (
	"context"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/txn"
)

// Undecided is the ongoing transaction that limits the last stable offset of a partition.
// Readers at ReadCommitted wait for its end.
type Undecided struct {
	Producer batch.Producer
	// TransactionalID is the id of its producer. "": none is known, see Unknown.
	TransactionalID string
	// Unknown is set if the id may be in a part of the transaction log that cannot be read
	// here: a *StateError. If neither is set, no id has the transaction, and it hangs; see
	// Transactions().Hanging.
	Unknown error
	Since   time.Time // when it began; if that is unknown, the timestamp of its last batch
	Offset  int64     // of its first record in this partition
	Bytes   int64     // from that record to the high watermark
}

// Undecided returns the transaction that limits the last stable offset of a partition, or false
// if there is none.
//
// Errors: ErrUnknownPartition, the error with which the partition failed to open.
func (s *Store) Undecided(tp TopicPartition) (u Undecided, held bool, err error) {
	l, err := s.catalog.Partition(tp)
	if err != nil {
		return u, false, err
	}
	first, open := l.FirstOngoing()
	if !open {
		return u, false, nil
	}
	u = Undecided{Producer: first.Producer, Offset: max(first.First, l.Frontiers().LogStart), Since: time.UnixMilli(first.LastTimestamp)}
	for _, d := range s.transactions.List(txn.Filter{ProducerIDs: []int64{first.Producer.ID}}) {
		u.TransactionalID = d.TransactionalID
		if !d.Start.IsZero() {
			u.Since = d.Start
		}
	}
	if u.TransactionalID == "" {
		u.Unknown = s.transactions.Missing(context.Background())
	}
	m, err := l.Measure(u.Offset, ReadUncommitted)
	u.Bytes = m.Bytes
	return u, true, err
}
