package producerstate

import "github.com/oncelog/oncelog/batch"

// past is what an entry knows of the sequences before its last one: how many consecutive ones are known to be
// stored, and whether the log may have more. Both share four bytes, so that an entry keeps its 80.
//
// A snapshot has only the last batch of each producer, while a client may retry five. Check therefore returns
// ErrForgotten for a batch that lies before all that such an entry knows. The caller then reads the log backwards from
// Unsearched on, passes its batches to Backfill, and checks again. One pass serves all producers of the table, so no
// number of retries makes the caller read a batch twice.
//
// Sequences alone cannot replace the search. A partition accepts any first sequence of a producer that it does not
// know, so a lower one may never have been stored.
type past uint32

const (
	// behindMax is how far a sequence can lie before another. Sequences wrap at 2^31, so "before" means the nearer
	// half of the ring.
	behindMax = 1 << 30
	// partial is set if the log may have batches of the entry's epoch that the table has not seen.
	partial past = 1 << 31
)

// stored returns how many sequences, up to and including the last one, are known to be stored.
func (p past) stored() int64 { return int64(p &^ partial) }

// plus returns the past with the sequences of one more adjacent batch.
func (p past) plus(offsetDelta int32) past {
	return p&partial | past(min(p.stored()+int64(offsetDelta)+1, behindMax))
}

// behind returns how far the first sequence of a batch lies before the last one of e. It returns false if the batch
// cannot have been stored before that one: each sequence has used an offset, so those must suffice.
func (e *entry) behind(h *batch.Header) (int64, bool) {
	if e.epoch != h.Producer.Epoch || e.lastSequence() == batch.None || h.BaseSequence < 0 {
		return 0, false
	}
	n := int64(batch.SubSequence(e.last.lastSequence, h.LastSequence())) + int64(h.LastOffsetDelta)
	return n, n < behindMax && n <= e.last.lastOffset
}

// storedBefore reports whether all sequences of a batch are known to be stored. In doubt the result is false: reporting
// a gap costs the client a retry, but reporting a stored batch can lose a record.
func (e *entry) storedBefore(h *batch.Header) bool {
	n, isBehind := e.behind(h)
	return isBehind && n < e.past.stored()
}

// isForgotten reports whether the log must be searched for the original of a batch.
func (t *Table) isForgotten(e *entry, h *batch.Header) bool {
	if e.past&partial == 0 || t.unsearched == 0 {
		return false
	}
	n, isBehind := e.behind(h)
	return isBehind && n >= t.reach(e)
}

// reach returns how many sequences there are from the earliest one that e knows to its last. That is more than those
// that are known to be stored if compaction has removed a batch between them.
func (t *Table) reach(e *entry) int64 {
	oldest := &e.last
	if e.batches > 1 {
		oldest = &t.older.at(e.older).ring[e.oldestPlace()]
	}
	return max(e.past.stored(), int64(batch.SubSequence(e.last.lastSequence, oldest.firstSequence()))+1)
}

// Unsearched returns the offset below which the log may have batches that the table lacks, or 0.
func (t *Table) Unsearched() int64 { return t.unsearched }

// SearchedFrom records that Backfill has got all batches that the log still has from an offset on.
func (t *Table) SearchedFrom(offset int64) { t.unsearched = min(t.unsearched, offset) }

// Backfill adds a batch from before the table's snapshot to what the table knows of its producer. The caller passes the
// data batches below Unsearched, the newest first. Backfill changes nothing that a snapshot stores.
func (t *Table) Backfill(h *batch.Header) {
	e := t.lookup(h.Producer.ID)
	if e.past&partial == 0 {
		return
	}
	n, isBehind := e.behind(h)
	if !isBehind { // The batch is of an earlier epoch, or from before the producer had expired.
		e.past &^= partial
		return
	}
	later := n - int64(h.LastOffsetDelta) // the number of sequences after the batch
	if later < t.reach(e) {
		return // The snapshot had this batch.
	}
	if e.batches < batchesMax {
		if e.older == 0 {
			t.addOlder(t.recentHandle, e)
		}
		e.batches++
		t.older.at(e.older).ring[e.oldestPlace()] = remembered{
			lastOffset:   h.LastOffset(),
			timestamp:    h.MaxTimestamp,
			lastSequence: h.LastSequence(),
			offsetDelta:  h.LastOffsetDelta,
		}
	}
	if later == e.past.stored() {
		e.past = e.past.plus(h.LastOffsetDelta)
	} else if e.batches == batchesMax { // Nothing before a missing batch can add to the entry any more.
		e.past &^= partial
	}
}
