package txn

import (
	"errors"
	"fmt"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/log"
)

// After an I/O error, a program opens that one log again, and the coordinator keeps running. The new log may lack
// what the old one had not synced. A barrier does not notice that, because it finds its logs by their names, and
// syncs the new one. So each stage of a commit also asks the log that took its records:
//
//	What may be lost    What follows
//	The data            The commit is refused, until the producer has sent those records again.
//	The decision        No marker is written, and End returns ErrOutcomeUnknown. The new transaction log decides.
//	A marker            The completion is not written. Each attempt looks at all partitions, and writes the marker again.

// mayBeLost reports whether the log has failed or ended before the records up to p were on the disk.
func (p position) mayBeLost() bool {
	in := owner.Inside(p.log)
	hasStopped := p.log.Failed() != nil || in.Ended()
	return hasStopped && !in.Reached(p.end, log.DurabilityFsync)
}

var errDecisionLost = errors.New("the transaction log has failed or was closed before the decision was on the disk")

// checkRecords returns an error if a log has lost records of a producer's ongoing transaction when it was opened again.
// found has the logs that the partitions had when they were added. The caller must have passed the barrier.
func (c *Coordinator) checkRecords(found *partitionList, producerID int64) error {
	for i, old := range found.logs {
		// The log of a deleted topic has ended too, but Kafka commits the rest of such a transaction.
		isReplaced := old != nil && owner.Inside(old).Ended() && old.Failed() != nil
		if !isReplaced {
			continue
		}
		sent, known := old.Producer(producerID)
		frontiers := old.Frontiers()
		if !known || sent.TxnFirst < 0 || sent.LastOffset < frontiers.Durable {
			continue
		}
		l, err := c.p.Partition(found.names[i])
		if errors.Is(err, ErrPartitionGone) {
			continue
		}
		if err != nil {
			return fmt.Errorf("%w: %s: %w", ErrUnavailable, found.names[i], beforeDecision{err})
		}
		// A producer does not repeat acknowledged records, so its later ones can hide their loss. A store knows whether
		// there was such a loss, and aborts the transaction.
		mayHideLoss := c.store == nil && max(sent.TxnFirst, frontiers.Durable) < frontiers.HighWatermark
		if mayHideLoss || !hasCaughtUp(l, &sent) {
			return fmt.Errorf("%w: %s was opened again before the transaction's records were on the disk, so abort the transaction",
				ErrNotInTransaction, found.names[i])
		}
	}
	return nil
}

// hasCaughtUp reports whether an ongoing transaction has come as far in l as it had in an earlier log of the partition.
func hasCaughtUp(l *log.Log, sent *log.ProducerInfo) bool {
	now, known := l.Producer(sent.Producer.ID)
	if !known || now.TxnFirst < 0 || now.Producer != sent.Producer {
		return false
	}
	if sent.LastSequence == batch.None { // The batches of a state topic have no sequences, and are not sent again.
		return now.TxnFirst == sent.TxnFirst && now.LastOffset >= sent.LastOffset
	}
	const halfOfSequences = 1 << 30 // Sequences wrap around.
	return batch.SubSequence(now.LastSequence, sent.LastSequence) < halfOfSequences
}

// findLogs returns the partitions of a transaction that was read from the transaction log, with the logs that checkRecords
// needs. It returns nil if it needs none.
func (c *Coordinator) findLogs(t *Transaction) *partitionList {
	if c.store != nil || t.State != Ongoing {
		return nil
	}
	list := newPartitionList()
	list.names = append(list.names, t.Partitions...)
	for _, tp := range t.Partitions {
		l, err := c.p.Partition(tp)
		if err != nil {
			l = nil // It takes no records until it is available.
		}
		list.logs = append(list.logs, l)
	}
	return list
}
