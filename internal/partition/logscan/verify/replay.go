package verify

import (
	"fmt"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/index"
	"github.com/oncelog/oncelog/internal/partition/logscan"
	"github.com/oncelog/oncelog/internal/partition/producerstate"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/storage"
)

// replay computes the producer state from the log, and compares it with the snapshots and
// transaction indexes during the scan.
//
// The state is complete if the log exists from offset 0, or there is a snapshot at its first
// offset. Otherwise only what happened from the offset since on is known, and entries about
// earlier offsets cannot be checked.
type replay struct {
	table    *producerstate.Table
	complete bool
	since    int64 // not used if complete
	pending  []int64
	newest   int64 // offset of the newest snapshot that could be read; -1: none
	removed  bool  // snapshots were removed during the check, so there may be newer ones
	// written has the producers whose ongoing transaction has records in the log. Compaction
	// removes the records of an aborted transaction before its marker.
	written map[int64]bool

	jumps      int // number of batches that do not continue their producer's sequence
	firstJump  position
	overtaken  int // number of batches with an older epoch than their producer's
	firstStale position
	aborted    int
}

// start initializes the state from the snapshot at the first offset of the log, if there is
// one.
func (r *replay) start(v *verifier) {
	r.table, r.newest, r.written = producerstate.New(producerstate.Options{}), -1, map[int64]bool{}
	first := v.first()
	r.pending = v.walk.Listing.Snapshots
	r.complete, r.since = first == 0, first
	for len(r.pending) > 0 && r.pending[0] < first {
		v.addFinding(finding(storage.SeverityNote, storage.FindingSnapshot, v.walk.Listing.SnapshotPath(r.pending[0]), -1, r.pending[0], fmt.Sprintf("the snapshot is of an offset before the first, %d", first)))
		r.pending = r.pending[1:]
	}
	if !r.complete && len(r.pending) > 0 && r.pending[0] == first {
		if infos, table := v.readSnapshot(first); infos != nil {
			r.adopt(table)
			r.newest = first
		}
		r.pending = r.pending[1:]
	}
}

// reset resets the state, because batches before offset from cannot be read.
func (r *replay) reset(from int64) {
	r.table = producerstate.New(producerstate.Options{})
	r.complete, r.since = false, from
}

// adopt continues with the state of a snapshot.
func (r *replay) adopt(table *producerstate.Table) { r.table, r.complete = table, true }

// mayLack reports whether the state may lack what happened at offset.
func (r *replay) mayLack(offset int64) bool { return !r.complete && offset < r.since }

// batch compares the snapshots up to the next batch, and then applies the batch.
func (r *replay) batch(v *verifier, b batch.Batch, at position, x *indexCheck) error {
	for len(r.pending) > 0 && r.pending[0] <= b.LastOffset() {
		offset := r.pending[0]
		r.pending = r.pending[1:]
		if offset > b.BaseOffset() {
			v.addFinding(finding(storage.SeverityDamage, storage.FindingSnapshot, v.walk.Listing.SnapshotPath(offset), -1, offset,
				fmt.Sprintf("the snapshot is of an offset inside the batch %d to %d", b.BaseOffset(), b.LastOffset())))
			continue
		}
		if err := r.snapshot(v, offset, false); err != nil {
			return err
		}
	}
	if b.ProducerID() < 0 {
		if b.IsTransactional() {
			v.addFinding(at.finding(storage.SeverityWarning, storage.FindingTransaction, "the batch is transactional and has no producer id"))
		}
		return nil
	}
	header := b.Header()
	if _, _, err := batch.ReadMarker(b); err != nil {
		v.addFinding(at.finding(storage.SeverityWarning, storage.FindingTransaction, "the control record cannot be read, and ends no transaction: %v", err))
	}
	marker := logscan.MarkerOf(b)
	if marker == nil && b.IsControl() {
		return nil
	}
	if marker == nil {
		r.checkSequence(v, &header, at)
	}
	completed, ended := r.table.Apply(&header, marker, 0)
	switch {
	case marker == nil && b.IsTransactional() && b.RecordCount() > 0:
		r.written[header.Producer.ID] = true
	case marker != nil && !marker.Commit:
		r.aborted++
		x.aborted(header.Producer.ID, at, completed, ended)
	}
	if marker != nil {
		delete(r.written, header.Producer.ID)
	}
	return nil
}

// checkSequence checks whether a data batch continues the state of its producer.
func (r *replay) checkSequence(v *verifier, h *batch.Header, at position) {
	e, known := r.table.Info(h.Producer.ID)
	if !known {
		return
	}
	if !h.IsTransactional() && e.TxnFirst >= 0 {
		v.addFinding(at.finding(storage.SeverityWarning, storage.FindingTransaction,
			"producer %d writes outside of its open transaction, which began at offset %d; Kafka would not load this log", h.Producer.ID, e.TxnFirst))
	}
	switch {
	case h.Producer.Epoch < e.Producer.Epoch:
		if r.overtaken++; r.overtaken == 1 {
			r.firstStale = at
		}
	case h.BaseSequence < 0 || e.LastSequence < 0:
	case h.Producer.Epoch == e.Producer.Epoch && !batch.FollowsSequence(e.LastSequence, h.BaseSequence),
		h.Producer.Epoch > e.Producer.Epoch && h.BaseSequence != 0:
		if r.jumps++; r.jumps == 1 {
			r.firstJump = at
		}
	}
}

// finish compares the snapshots at and after the log end.
func (r *replay) finish(v *verifier, end int64) error {
	for _, offset := range r.pending {
		if offset > end {
			severity, text := storage.SeverityNote, "recovery removes it"
			if v.src.Clean {
				severity, text = storage.SeverityDamage, "what lies between is lost"
			}
			v.addFinding(finding(severity, storage.FindingSnapshot, v.walk.Listing.SnapshotPath(offset), -1, offset,
				fmt.Sprintf("the snapshot is of offset %d, the log ends at %d: %s", offset, end, text)))
			continue
		}
		if err := r.snapshot(v, offset, offset == end); err != nil {
			return err
		}
	}
	if v.memory != nil && !v.follow.unsure {
		infos, table, err := parseSnapshot(v.memory.Producers)
		if err != nil {
			return err
		}
		c := snapshotCheck{v: v, r: r, offset: v.memory.End, name: "memory", last: true}
		c.compare(infos, table)
	}
	if r.jumps > 0 && !v.compacted {
		v.addFinding(r.firstJump.finding(storage.SeverityNote, storage.FindingProducer, "%d batches do not continue the sequence of their producer, this is the first: the log had forgotten it", r.jumps))
	}
	if r.overtaken > 0 {
		v.addFinding(r.firstStale.finding(storage.SeverityWarning, storage.FindingProducer, "%d batches have a lower producer epoch than one before them, this is the first", r.overtaken))
	}
	for range r.table.Ongoing() {
		v.report.Open++
	}
	v.report.Producers, v.report.Aborted = r.table.Len(), r.aborted
	return nil
}

// deleted reports whether an offset is before the start of the remaining log. An index that was
// rebuilt from that cannot have the start of such transactions, and for readers it makes no
// difference.
func (v *verifier) deleted(offset int64) bool {
	return offset < v.follow.head
}

// aborted compares an ABORT marker with the transaction index. ended is true if the replay
// knows the transaction, which is t.
func (x *indexCheck) aborted(producer int64, at position, t producerstate.CompletedTxn, ended bool) {
	r := &x.v.replay
	x.orphans(at.offset)
	if x.txnNext == x.txns.Len() || x.txns.At(x.txnNext).Last > at.offset {
		// Without both files, recovery rebuilds the index, and may not have written it yet.
		rebuilt := !x.v.src.Clean && x.f.Paths[segment.KindTxnIndex] == "" && x.f.Paths[segment.KindOffsetIndex] == ""
		if ended && !rebuilt && r.written[producer] && at.offset < x.v.point && !x.v.deleted(t.First) {
			path := x.f.Paths[segment.KindTxnIndex]
			if path == "" {
				path = x.v.src.Path(x.f.Base, segment.KindTxnIndex)
			}
			x.v.addFinding(finding(storage.SeverityDamage, storage.FindingTxnIndex, path, int64(x.txnNext)*index.TxnEntrySize, at.offset,
				fmt.Sprintf("the transaction of producer %d from offset %d, aborted at %d, has no entry", producer, t.First, at.offset)))
		}
		return
	}
	e := x.txns.At(x.txnNext)
	x.txnNext++
	switch {
	case e.ProducerID != producer:
		x.wrongTxn(e, true, "the marker there is of producer %d", producer)
	case !ended && !r.mayLack(e.First):
		x.wrongTxn(e, false, "no transaction was open there")
	case ended && e.First != t.First && !r.mayLack(e.First) && !x.v.deleted(t.First):
		x.wrongTxn(e, e.First > t.First, "the transaction began at offset %d", t.First)
	case ended && e.LastStable != t.LastStable && !r.mayLack(e.LastStable) && !x.v.deleted(t.LastStable):
		x.wrongTxn(e, e.LastStable > t.LastStable, "the last stable offset was %d", t.LastStable)
	}
}

// orphans reports entries for a marker below offset that is not in the log.
func (x *indexCheck) orphans(offset int64) {
	for x.txnNext < x.txns.Len() && x.txns.At(x.txnNext).Last < offset {
		e := x.txns.At(x.txnNext)
		x.txnNext++
		if x.v.follow.broken == 0 && !x.v.follow.unsure {
			// Compaction does not keep an entry longer than its marker.
			x.wrongTxn(e, true, "there is no ABORT marker")
		}
	}
}

// replayEnd checks the remaining entries of the transaction index.
func (x *indexCheck) replayEnd(end int64) {
	if x.torn {
		return
	}
	x.orphans(end)
	if x.txnNext < x.txns.Len() {
		x.txnNext++
		x.wrongTxn(x.txns.At(x.txnNext-1), true, "the segment ends at offset %d", end)
	}
}

// wrongTxn reports an entry that contradicts the log. If certain is false, compaction may be
// the reason.
func (x *indexCheck) wrongTxn(e index.AbortedTxn, certain bool, format string, args ...any) {
	f := finding(storage.SeverityDamage, storage.FindingTxnIndex, x.f.Paths[segment.KindTxnIndex], int64(x.txnNext-1)*index.TxnEntrySize, e.Last,
		fmt.Sprintf("entry for producer %d, offsets %d to %d, last stable offset %d: "+format,
			append([]any{e.ProducerID, e.First, e.Last, e.LastStable}, args...)...))
	if certain {
		x.v.addFinding(f)
	} else {
		x.v.findUnlessCompacted(f)
	}
}
