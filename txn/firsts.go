package txn

import (
	"encoding/binary"
	"errors"
	"slices"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/log"
)

// After a power loss at DurabilityOS, the transaction that is ongoing in a partition can be an
// earlier or a later one than the commit that the transaction log ends with. A marker ends
// whatever is ongoing, so the commit must recognise its own records.
//
// With transactions of version 2 the epoch does that. Otherwise the PrepareCommit record has the header oncelog.firsts,
// which Kafka ignores. It holds a signed varint for each partition, ordered by topic and index, with the first offset
// of the transaction there. −1 means no records, and −2 means unknown. A commit whose record has no room for that is
// made durable. Then the partitions have the markers of earlier transactions before it is decided, and its own before
// the next one begins.

const firstsHeader = "oncelog.firsts"

var errNoFirsts = errors.New("no room for the header " + firstsHeader)

// firstUnknown is the first offset in a partition that was not available. Where the
// transaction has no records it is batch.None.
const firstUnknown = -2

// commits reports whether a decision commits the transaction that its producer has ongoing in
// one of its partitions.
func (t *Transaction) commits(tp topic.Partition, open log.ProducerInfo) bool {
	switch {
	case t.State != PrepareCommit:
		return false
	case t.firsts == nil:
		return t.ClientVersion != 2 || t.wroteAt(open.Producer.Epoch)
	}
	i, _ := slices.BinarySearchFunc(t.Partitions, tp, topic.Partition.Compare)
	return t.firsts[i] == open.TxnFirst || t.firsts[i] == firstUnknown
}

// wroteAt reports whether the records of an ongoing or decided transaction can have an epoch.
// A decision may have raised the epoch above theirs.
func (t *Transaction) wroteAt(epoch int16) bool {
	if t.State.decided() && epoch == t.Producer.Epoch-1 {
		return true
	}
	return epoch == t.Producer.Epoch && !t.raised()
}

// raised reports whether a transaction is decided, and its epoch is certainly above that of its
// records. At the last epoch they can be the same. That is safe, because no other transaction
// can follow at this epoch.
func (t *Transaction) raised() bool {
	return t.State.decided() && t.ClientVersion == 2 && t.Producer.Epoch != lastEpoch
}

// needsFirsts reports whether the record of t needs the header. A record of version 0 does not
// say whether the epoch was raised.
func (t *Transaction) needsFirsts() bool {
	return t.State == PrepareCommit && (t.ClientVersion != 2 || t.V0)
}

// appendFirsts appends the value of the header for t, which has these partitions.
func (c *Coordinator) appendFirsts(dst []byte, t *Transaction, partitions *partitionList) []byte {
	for i := range partitions.names {
		first := int64(firstUnknown)
		if l, err := c.logAt(partitions, i); err == nil {
			first = batch.None
			if info, known := l.Producer(t.Producer.ID); known {
				first = info.TxnFirst
			}
		}
		dst = binary.AppendVarint(dst, first)
	}
	return dst
}

var errFirsts = errors.New("header " + firstsHeader + ": want one offset for each partition")

// readFirsts decodes the header of a record with n partitions. It returns nil if there is none.
func readFirsts(headers batch.Headers, n int) (firsts []int64, err error) {
	for key, rest := range headers.All() {
		if string(key) != firstsHeader {
			continue
		}
		for range n {
			first, size := binary.Varint(rest)
			if size <= 0 {
				return nil, errFirsts
			}
			firsts, rest = append(firsts, first), rest[size:]
		}
		if len(rest) > 0 {
			return nil, errFirsts
		}
		break
	}
	return firsts, nil
}
