package producerstate

import (
	"fmt"
	"slices"

	"github.com/oncelog/oncelog/batch"
)

// LoadSnapshot returns the table of a snapshot file. Snapshots have only the last batch
// of each producer. Like Kafka, it skips producers without an ongoing transaction whose
// timestamp is expiration ms or more before now; 0 keeps all. All others count as seen
// now, because the file has only timestamps of records, which clients can choose freely.
//
// The table can exceed ProducersMax, and later calls of Apply reduce it. Errors are of
// type *SnapshotError. LoadSnapshot keeps no reference to b.
func LoadSnapshot(o Options, b []byte, now, expiration int64) (*Table, error) {
	if err := checkSnapshot(b); err != nil {
		return nil, err
	}
	t := New(o)
	var open []uint32
	for pos := snapshotHeaderSize; pos < len(b); pos += snapshotEntrySize {
		info := decodeEntry(b[pos:])
		if reason := implausible(&info); reason != "" {
			return nil, &SnapshotError{Pos: int64(pos), Reason: reason}
		}
		if info.TxnFirst == batch.None && expiration > 0 && now-info.LastTimestamp >= expiration {
			continue
		}
		if t.index.find(&t.entries, info.Producer.ID) != 0 {
			return nil, &SnapshotError{Pos: int64(pos), Reason: fmt.Sprintf("producer %d for the second time", info.Producer.ID)}
		}
		if handle := t.load(&info, now); info.TxnFirst != batch.None {
			open = append(open, handle)
		} else {
			t.link(handle)
		}
	}
	// In this order each is linked at the end of the list.
	slices.SortFunc(open, func(a, b uint32) int {
		return int(max(-1, min(1, t.entries.at(a).txnFirst-t.entries.at(b).txnFirst)))
	})
	for _, handle := range open {
		t.link(handle)
	}
	return t, nil
}

// load creates the entry of a producer from a snapshot, without linking it to a list.
func (t *Table) load(i *Info, now int64) uint32 {
	handle := t.add(i.Producer.ID)
	e := t.entries.at(handle)
	e.epoch = i.Producer.Epoch
	e.coordinatorEpoch = i.CoordinatorEpoch
	e.time, e.seen = i.LastTimestamp, now
	e.txnFirst = i.TxnFirst
	if i.Batches > 0 {
		e.batches = 1
		e.last = remembered{
			lastOffset:   i.LastOffset,
			timestamp:    i.LastTimestamp,
			lastSequence: i.LastSequence,
			offsetDelta:  i.OffsetDelta,
		}
		e.past = partial.plus(i.OffsetDelta)
		t.unsearched = max(t.unsearched, e.last.firstOffset())
	}
	return handle
}
