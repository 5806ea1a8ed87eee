package log

import (
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/index"
	"github.com/oncelog/oncelog/internal/basics/invariant"
	"github.com/oncelog/oncelog/internal/partition/producerstate"
	"github.com/oncelog/oncelog/internal/partition/segment"
)

// This file checks the invariants that stand at the fields of Log and view. Its functions are empty in a release build.

// assertAtEnd runs before a stored batch is applied.
func (l *Log) assertAtEnd(h *batch.Header) {
	if !invariant.Enabled {
		return
	}
	segments := l.view.Load().segments
	if l.active != segments[len(segments)-1] {
		invariant.Check(false, "%s: the active segment %d is not the last one", l.o.name(), l.active.Base)
	}
	if end := max(l.front.LogEnd(), l.active.Base); h.BaseOffset < end {
		invariant.Check(false, "%s: a batch gets offset %d in a log that ends at %d", l.o.name(), h.BaseOffset, end)
	}
}

// assertInSequence runs when the producer table has accepted a batch. That of a client must continue the sequence of its
// producer, or begin an epoch.
func (l *Log) assertInSequence(q *producerstate.Request) {
	if !invariant.Enabled || q.Origin != producerstate.OriginClient || q.Header.IsControl() {
		return
	}
	h := q.Header
	last, known := l.table.Info(h.Producer.ID)
	if !known || last.Producer.Epoch == batch.None {
		return
	}
	continues := h.Producer.Epoch == last.Producer.Epoch && batch.FollowsSequence(last.LastSequence, h.BaseSequence)
	begins := h.Producer.Epoch > last.Producer.Epoch && h.BaseSequence == 0
	if !continues && !begins {
		invariant.Check(false, "%s: a batch of %+v with sequence %d is out of sequence after %+v", l.o.name(), h.Producer, h.BaseSequence, last)
	}
}

// abortedBy returns the offset at which the transaction began that a marker is about to abort, or batch.None. m may be nil.
func (l *Log) abortedBy(m *batch.Marker) int64 {
	if !invariant.Enabled || m == nil || m.Commit {
		return batch.None
	}
	if info, known := l.table.Info(m.Producer.ID); known {
		return info.TxnFirst
	}
	return batch.None
}

// assertIndexed runs when a batch is applied. The index of aborted transactions must end with an entry for it exactly if
// it is a marker that has aborted a transaction. first is the result of abortedBy.
func (l *Log) assertIndexed(h *batch.Header, first int64) {
	if !invariant.Enabled || !h.IsControl() {
		return
	}
	got, exists := l.active.LastAborted()
	if first == batch.None {
		if exists && got.Last >= h.BaseOffset {
			invariant.Check(false, "%s: the index has %+v for a marker that aborts nothing", l.o.name(), got)
		}
		return
	}
	want := index.AbortedTxn{ProducerID: h.Producer.ID, First: first, Last: h.BaseOffset, LastStable: h.BaseOffset + 1}
	if other, isOngoing := l.table.FirstUndecided(); isOngoing {
		want.LastStable = other
	}
	if got != want {
		invariant.Check(false, "%s: the index has %+v for a marker that aborts %+v", l.o.name(), got, want)
	}
}

// assertSynced runs before the recovery point rises to an offset.
func (l *Log) assertSynced(offset int64) {
	if !invariant.Enabled {
		return
	}
	if synced := min(l.syncedOffset.Load(), l.front.LogEnd()); offset > max(synced, l.recoveryPoint) {
		invariant.Check(false, "%s: the recovery point rises to %d, but the segments are synced to %d", l.o.name(), offset, synced)
	}
}

// assertAscending runs before readers get a new list of segments.
func (l *Log) assertAscending(segments []*segment.Segment) {
	if !invariant.Enabled {
		return
	}
	for i := 1; i < len(segments); i++ {
		if segments[i].Base <= segments[i-1].Base {
			invariant.Check(false, "%s: segment %d follows segment %d", l.o.name(), segments[i].Base, segments[i-1].Base)
		}
	}
}
