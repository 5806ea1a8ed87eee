package log

import (
	"cmp"
	"encoding/binary"
	"slices"
	"sort"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/index"
)

// txnOutcome is what the log shows about the end of a transaction.
type txnOutcome uint8

const (
	txnCommitted txnOutcome = iota
	txnAborted
	txnUnknown // its marker cannot be read
)

// txnRun is the part of a transaction that lies in a range of batches, and its outcome.
type txnRun struct {
	producerID int64
	first      int64 // offset of its first batch with records in the range; -1: only its marker is there
	end        int64 // offset of its marker; with txnUnknown, the offset at which the search has ended
	outcome    txnOutcome
}

// txnRuns finds the transactions in consecutive batches.
type txnRuns struct {
	ongoing map[int64]int64 // first offset by producer, of the transactions whose marker has not followed
	ended   []txnRun        // in the order of their markers
	// The producer of the last batch is in ongoing only after sync, which spares a lookup for each batch.
	last  int64
	first int64 // of its ongoing transaction; -1: it has none
}

func (t *txnRuns) reset() {
	clear(t.ongoing)
	t.ended, t.last, t.first = t.ended[:0], batch.None, -1
}

// add processes the next batch.
func (t *txnRuns) add(b batch.Batch) {
	id := b.ProducerID()
	if t.first >= 0 && id == t.last && !b.IsControl() || !b.IsTransactional() || b.RecordCount() == 0 {
		return
	}
	if id != t.last {
		t.sync()
		t.last, t.first = id, -1
		if first, open := t.ongoing[id]; open {
			t.first = first
		}
	}
	if !b.IsControl() {
		if t.first < 0 {
			t.first = b.BaseOffset()
		}
	} else if outcome := outcomeOf(b); outcome != txnUnknown {
		if t.first >= 0 || outcome == txnAborted {
			t.ended = append(t.ended, txnRun{id, t.first, b.BaseOffset(), outcome})
		}
		t.first = -1
	}
}

// sync updates ongoing with the transaction of the last producer. The caller may then change ongoing.
func (t *txnRuns) sync() {
	switch {
	case t.first >= 0 && t.ongoing == nil:
		t.ongoing = map[int64]int64{t.last: t.first}
	case t.first >= 0:
		t.ongoing[t.last] = t.first
	case len(t.ongoing) > 0:
		delete(t.ongoing, t.last)
	}
	t.last, t.first = batch.None, -1
}

// end ends the ongoing transaction of a producer. Call sync first.
func (t *txnRuns) end(id, at int64, outcome txnOutcome) {
	t.ended = append(t.ended, txnRun{id, t.ongoing[id], at, outcome})
	delete(t.ongoing, id)
}

// commits is the start of the record in a COMMIT marker, after its length.
var commits = recordHead(batch.AppendMarker(nil, batch.Marker{Commit: true}))

func recordHead(b batch.Batch) uint64 { return binary.BigEndian.Uint64(b[batch.HeaderSize+1:]) }

// outcomeOf returns the outcome in a control batch, or txnUnknown if the batch is no marker.
func outcomeOf(b batch.Batch) txnOutcome {
	if len(b) >= batch.HeaderSize+9 && recordHead(b) == commits && b.Codec() == batch.CodecNone {
		return txnCommitted
	}
	switch m, isMarker, err := batch.ReadMarker(b); {
	case err != nil || !isMarker:
		return txnUnknown
	case m.Commit:
		return txnCommitted
	}
	return txnAborted
}

// indexCheck compares entries of the transaction indexes with the transactions in the log.
//
// A consumer skips the records of an entry's producer from the entry's first offset to the next
// ABORT marker. So an entry is right if the first transaction of its producer that ends after that
// offset is aborted by the entry's marker, and has no earlier records. An entry whose producer has
// no such transaction in the range has no effect there.
type indexCheck struct {
	entries []checkedEntry     // by producer and first offset
	missing []index.AbortedTxn // aborted transactions without a right entry
	wrong   int                // number of entries that the log contradicts
}

type checkedEntry struct {
	index.AbortedTxn
	compared, wrong bool
}

// begin starts a check of the entries that overlap a range.
func (c *indexCheck) begin(entries []index.AbortedTxn) {
	c.entries, c.missing, c.wrong = c.entries[:0], c.missing[:0], 0
	for _, e := range entries {
		c.entries = append(c.entries, checkedEntry{AbortedTxn: e})
	}
	slices.SortFunc(c.entries, func(a, b checkedEntry) int {
		return cmp.Or(cmp.Compare(a.ProducerID, b.ProducerID), cmp.Compare(a.First, b.First))
	})
}

// compare compares the entries with a transaction, and reports whether one of them covers it. The
// transactions of a producer must be passed in order.
func (c *indexCheck) compare(r txnRun) (covered bool) {
	i := sort.Search(len(c.entries), func(i int) bool {
		e := &c.entries[i]
		return e.ProducerID > r.producerID || e.ProducerID == r.producerID && e.First > r.end
	})
	for i--; i >= 0 && c.entries[i].ProducerID == r.producerID && !c.entries[i].compared; i-- {
		e := &c.entries[i]
		e.compared = true
		switch begun := r.first < 0 || e.First <= r.first; {
		case r.outcome == txnUnknown:
			covered = covered || begun && e.Last >= r.end
		case r.outcome == txnAborted && e.Last == r.end && begun:
			covered = true
		default:
			e.wrong = true
			c.wrong++
		}
	}
	if !covered && r.outcome == txnAborted && r.first >= 0 {
		c.missing = append(c.missing, index.AbortedTxn{ProducerID: r.producerID, First: r.first, Last: r.end, LastStable: r.end + 1})
	}
	return covered
}

// compareEnded compares the transactions that have ended, and removes them from t.
func (c *indexCheck) compareEnded(t *txnRuns) {
	for _, r := range t.ended {
		c.compare(r)
	}
	t.ended = t.ended[:0]
}

// agrees reports whether the entries are right and complete so far.
func (c *indexCheck) agrees() bool { return c.wrong == 0 && len(c.missing) == 0 }

// corrected returns an index with the entries that are not wrong, and with the missing ones.
func (c *indexCheck) corrected() (*index.Txn, error) {
	list := slices.Clone(c.missing)
	for _, compared := range []bool{true, false} { // of two entries with one marker, the first one stays
		for _, e := range c.entries {
			if e.compared == compared && !e.wrong {
				list = append(list, e.AbortedTxn)
			}
		}
	}
	slices.SortStableFunc(list, func(a, b index.AbortedTxn) int { return cmp.Compare(a.Last, b.Last) })
	list = slices.CompactFunc(list, func(a, b index.AbortedTxn) bool { return a.Last == b.Last })
	for i := len(list) - 2; i >= 0; i-- { // a last stable offset that is too high would end searches early
		list[i].LastStable = min(list[i].LastStable, list[i+1].LastStable, list[i+1].First)
	}
	txns := index.NewTxn(0)
	for _, t := range list {
		if err := txns.Append(t); err != nil {
			return nil, err
		}
	}
	return txns, nil
}
