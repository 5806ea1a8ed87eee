package producerstate

import (
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/storage"
)

// batchesMax is the number of remembered batches per producer: as many as a client may
// have in flight.
const batchesMax = 5

// remembered is a stored batch, to recognise its retries.
type remembered struct {
	lastOffset   int64
	timestamp    int64 // largest of the batch
	lastSequence int32 // None: a batch of a coordinator, without sequences
	offsetDelta  int32 // last offset minus first
}

func (r *remembered) firstOffset() int64 { return r.lastOffset - int64(r.offsetDelta) }

func (r *remembered) firstSequence() int32 {
	if r.lastSequence == batch.None {
		return batch.None
	}
	return batch.SubSequence(r.lastSequence, r.offsetDelta)
}

// entry is the state of one producer id. It has 80 bytes and no pointers, so the garbage
// collector does not scan it.
type entry struct {
	id       int64
	last     remembered // of the newest batch; meaningless while batches is 0
	time     int64      // timestamp in the last batch or marker; stored in snapshots
	seen     int64      // time of its append, by the log's clock; determines expiration; see also restoredZero
	txnFirst int64      // first offset of the ongoing transaction, or None

	coordinatorEpoch int32  // of the last marker, None if there was none
	older            uint32 // handle of the batches before the last, or 0

	// Neighbours in the list that has the entry (see Table.listOf).
	prev, next uint32

	past past

	epoch   int16
	batches uint8 // 0…batchesMax, the newest included
	cursor  uint8 // next place to write in older
}

// olderBatches has the second to fifth newest batch of a producer, in a ring.
type olderBatches struct {
	ring  [batchesMax - 1]remembered
	owner uint32 // handle of the entry
}

// absent is the state of an unknown producer id.
var absent = entry{epoch: batch.None, coordinatorEpoch: batch.None, time: batch.None, txnFirst: batch.None}

func (e *entry) open() bool { return e.txnFirst != batch.None }

// lastSequence returns the last sequence, or None if no batch of this epoch is
// remembered.
func (e *entry) lastSequence() int32 {
	if e.batches == 0 {
		return batch.None
	}
	return e.last.lastSequence
}

// Info is the state of one producer as stored in a snapshot.
type Info = storage.ProducerInfo

func (e *entry) info() Info {
	i := Info{
		Producer:         batch.Producer{ID: e.id, Epoch: e.epoch},
		LastSequence:     batch.None,
		CoordinatorEpoch: e.coordinatorEpoch,
		Batches:          int(e.batches),
		LastOffset:       batch.None,
		LastTimestamp:    e.time,
		TxnFirst:         e.txnFirst,
	}
	if e.batches > 0 {
		i.LastSequence, i.LastOffset, i.OffsetDelta = e.last.lastSequence, e.last.lastOffset, e.last.offsetDelta
	}
	return i
}

// age counts one more batch of e, which the caller stores in e.last.
func (t *Table) age(handle uint32, e *entry) {
	if e.batches > 0 {
		if e.older == 0 {
			t.addOlder(handle, e)
		}
		t.older.at(e.older).ring[e.cursor] = e.last
		e.cursor = (e.cursor + 1) % (batchesMax - 1)
	}
	e.batches = min(e.batches+1, batchesMax)
}

// addOlder gives e the room for the batches before its last.
func (t *Table) addOlder(handle uint32, e *entry) {
	e.older = t.older.push()
	t.older.at(e.older).owner = handle
	t.limit.addOlder(1)
}

// oldestPlace returns the place of the oldest batch in the ring of e, which has more than one batch.
func (e *entry) oldestPlace() uint8 { return (e.cursor + batchesMax - e.batches) % (batchesMax - 1) }

// forgetBatches removes all batches of e, because its epoch changed or it is removed.
func (t *Table) forgetBatches(e *entry) {
	e.batches, e.cursor = 0, 0
	e.last = remembered{}
	e.past = 0
	if e.older == 0 {
		return
	}
	hole := e.older
	e.older = 0
	if end := t.older.n; hole != end {
		moved := t.older.at(end)
		*t.older.at(hole) = *moved
		t.entries.at(moved.owner).older = hole
	}
	t.older.pop()
	t.limit.addOlder(-1)
}

// find returns the remembered batch with exactly these sequences, or nil. It searches the oldest
// first, because a log that was read across an expiration can have two.
func (t *Table) find(e *entry, first, last int32) *remembered {
	if e.batches > 1 {
		ring := &t.older.at(e.older).ring
		if endsAt(ring, last) {
			for place := e.cursor + batchesMax - e.batches; place != e.cursor+batchesMax-1; place++ {
				if r := &ring[place%(batchesMax-1)]; r.lastSequence == last && r.firstSequence() == first {
					return r
				}
			}
		}
	}
	if e.batches > 0 && e.last.lastSequence == last && e.last.firstSequence() == first {
		return &e.last
	}
	return nil
}

// endsAt reports whether any place of a ring, in use or not, has a last sequence. Nearly always
// none has. It does not compile for another batchesMax.
func endsAt(ring *[4]remembered, last int32) bool {
	return ring[0].lastSequence == last || ring[1].lastSequence == last || ring[2].lastSequence == last || ring[3].lastSequence == last
}
