package log

import (
	"errors"
	"slices"

	"github.com/oncelog/oncelog/internal/partition/segment"
)

// This file has the steps of a truncation that cut the segments and what is derived from them.

// truncateMemory writes what stays of the write buffer into the files, and removes the rest.
func (l *Log) truncateMemory(v *view, i int, pos int64) error {
	for j, s := range v.segments {
		below := s.Size()
		if j == i {
			below = pos
		}
		if j > i {
			below = 0
		}
		if err := s.WriteBack(below); err != nil {
			return err
		}
		s.Cut(below)
	}
	l.postponed.cut(v.segments[i].Base, pos)
	return l.writer.Load().SyncCut()
}

// truncateLocked cuts the files at the start of a batch at or above the recorded recovery
// point, after truncateMemory. Readers continue meanwhile, since the list of segments that
// they load never has a retired one.
func (l *Log) truncateLocked(v *view, i int, t *truncation) error {
	l.syncedOffset.Store(min(l.syncedOffset.Load(), t.offset))
	l.recoveryPoint = min(l.recoveryPoint, t.offset)
	if err := l.truncateSnapshots(t); err != nil {
		return err
	}
	l.view.Store(&view{v.segments[: i+1 : i+1]}) // earlier lists keep what was behind it
	if i+1 < len(v.segments) {
		t.removed = slices.Clone(v.segments[i+1:])
		slices.Reverse(t.removed) // the last is removed first, so that there is never a hole
	}
	if err := l.discard(t.removed); err != nil {
		return err
	}
	if err := l.syncNames(); err != nil {
		return err
	}
	c := l.config.Load()
	var active *segment.Segment
	err := l.withSpare(func() (err error) {
		active, err = v.segments[i].Truncated(t.offset, t.pos, c.SegmentBytes, c.IndexIntervalBytes)
		return err
	})
	if err != nil {
		return err
	}
	l.metrics.damage.cut(t.offset)
	old, segments := v.segments[i], append(v.segments[:i:i], active)
	l.view.Store(&view{segments})
	l.active, l.rollAfter = active, l.o.Now().UnixMilli()
	l.indexed[active.Base] = -indexLagMax // No checkpoint may leave the index files as they are.
	if err := old.Retire(); err != nil {
		return err
	}
	if err := l.truncateEpochs(t.offset); err != nil || t.isPlain {
		return err
	}
	// Recovery would take an entry for a removed marker as a sign of damage.
	if _, err := active.FlushTxnIndex(); err != nil && !errors.Is(err, ErrNoSpace) {
		return err
	}
	if err := l.o.FS.SyncDir(l.o.Dir); err != nil {
		return err
	}
	return l.rebuildProducers(t.offset)
}

// truncateSnapshots removes the files that describe the producers above the cut. The caller must sync the names.
func (l *Log) truncateSnapshots(t *truncation) error {
	if l.heldSnapshot.offset > t.offset {
		l.heldSnapshot = heldSnapshot{}
	}
	if l.snapshots.HasAbove(t.offset) || l.idle.hasFile.Load() {
		l.unsyncedNames.Add(1)
	}
	if t.isRewind && t.isPlain { // There may be no older snapshot, and the producers of deleted batches need one.
		if err := l.snapshots.MoveDown(t.offset); err != nil && !errors.Is(err, ErrNoSpace) {
			return err
		}
	}
	if err := l.snapshots.RemoveAbove(t.offset); err != nil {
		return err
	}
	return l.removeIdleTimes()
}

// discard retires segments, and durably removes their files in this order.
func (l *Log) discard(segments []*segment.Segment) error {
	if len(segments) == 0 {
		return nil
	}
	for _, s := range segments {
		if err := s.Retire(); err != nil {
			return err
		}
	}
	return segment.Remove(l.env, segments...)
}

// truncateEpochs durably removes the leader epochs from offset on.
func (l *Log) truncateEpochs(offset int64) error {
	before := len(l.epochs.Stored())
	l.epochs.TruncateEnd(l.epochsEnd(offset))
	isShorter := len(l.epochs.Stored()) < before
	err := l.writeCutEpochs()
	if errors.Is(err, ErrNoSpace) && !isShorter { // The file is no more wrong than before the truncation.
		return nil
	}
	return err
}

// rebuildProducers rebuilds the producer state of the truncated log. Until then transactions
// whose marker was removed limit the last stable offset as completed ones do, because none of
// these markers was below the high watermark.
func (l *Log) rebuildProducers(end int64) error {
	table, err := l.producersAt(end)
	if err != nil {
		return err
	}
	table.SetLimit(l.table.Limit())
	l.table.SetLimit(nil)
	l.table = table
	l.front.SetUndecided(firstUndecided(table))
	return nil
}
