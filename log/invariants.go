package log

import (
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/invariant"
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
