package verify

import (
	"errors"
	"fmt"
	"io/fs"

	"github.com/oncelog/oncelog/internal/partition/logscan"
	"github.com/oncelog/oncelog/internal/partition/producerstate"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/vfs"
)

// readSnapshot reads a snapshot. If it is unusable, it adds a finding and returns nil.
func (v *verifier) readSnapshot(offset int64) ([]producerstate.Info, *producerstate.Table) {
	path := v.walk.Listing.SnapshotPath(offset)
	b, err := vfs.ReadFile(v.src.FS, path, logscan.SnapshotMax)
	if err == nil {
		var infos []producerstate.Info
		var table *producerstate.Table
		if infos, table, err = parseSnapshot(b); err == nil {
			return infos, table
		}
	}
	if errors.Is(err, fs.ErrNotExist) && !v.src.Clean {
		v.replay.removed = true // the directory is in use
		return nil, nil
	}
	v.addFinding(finding(v.severityAt(offset, storage.SeverityWarning), storage.FindingSnapshot, path, -1, offset, fmt.Sprintf("the snapshot cannot be read: %v", err)))
	return nil, nil
}

func parseSnapshot(b []byte) ([]producerstate.Info, *producerstate.Table, error) {
	table, err := producerstate.LoadSnapshot(producerstate.Options{}, b, 0, 0)
	if err != nil {
		return nil, nil, err
	}
	infos, err := producerstate.ReadSnapshot(b)
	if infos == nil {
		infos = []producerstate.Info{}
	}
	return infos, table, err
}

// snapshot compares the snapshot at offset with the replayed state.
func (r *replay) snapshot(v *verifier, offset int64, last bool) error {
	if err := v.ctx.Err(); err != nil {
		return err
	}
	infos, table := v.readSnapshot(offset)
	if infos == nil {
		return nil
	}
	r.newest = offset
	if r.mayLack(offset) {
		return nil // the state there is unknown
	}
	c := snapshotCheck{v: v, r: r, offset: offset, name: v.walk.Listing.SnapshotPath(offset), last: last}
	if c.compare(infos, table); c.differs || !r.complete {
		r.adopt(table)
	}
	return nil
}

// snapshotCheck compares one snapshot with the replayed state.
type snapshotCheck struct {
	v       *verifier
	r       *replay
	offset  int64
	name    string
	last    bool // it is at the log end
	differs bool // at least one producer differs
	expired int
}

// compare reports every producer whose state differs in snapshot and replay.
func (c *snapshotCheck) compare(infos []producerstate.Info, table *producerstate.Table) {
	for i := range infos {
		c.producer(&infos[i])
	}
	for e := range c.r.table.All() {
		if _, known := table.Info(e.Producer.ID); known {
			continue
		}
		if e.TxnFirst >= 0 {
			c.reportf(c.last, "producer %d has an open transaction from offset %d, the snapshot does not know the producer", e.Producer.ID, e.TxnFirst)
			continue
		}
		c.expired++
	}
	if c.expired > 0 && c.r.complete && !c.v.compacted && c.v.memory == nil {
		c.v.addFinding(finding(storage.SeverityNote, storage.FindingSnapshot, c.name, -1, c.offset, fmt.Sprintf("%d producers of the log are not in the snapshot: they were idle, and expired", c.expired)))
	}
}

// reportf reports a contradiction. If certain is false, compaction may be the reason.
func (c *snapshotCheck) reportf(certain bool, format string, args ...any) {
	c.differs = true
	f := finding(storage.SeverityDamage, storage.FindingSnapshot, c.name, -1, c.offset, fmt.Sprintf(format, args...))
	if certain {
		c.v.addFinding(f)
	} else {
		c.v.findUnlessCompacted(f)
	}
}

// producer compares one producer of the snapshot with the replayed state.
func (c *snapshotCheck) producer(s *producerstate.Info) {
	id := s.Producer.ID
	if s.LastOffset >= c.offset || s.TxnFirst >= c.offset {
		c.reportf(true, "producer %d has last offset %d and an open transaction from %d, at or after the snapshot's offset", id, s.LastOffset, s.TxnFirst)
		return
	}
	e, known := c.r.table.Info(id)
	e.Batches = min(e.Batches, 1)
	switch {
	case known && e == *s || !known && c.beforeReplay(s):
	case !known:
		// A producer that is missing in the replay may have expired. But compaction keeps the
		// last batch of a producer that is known at the log end.
		c.reportf(c.last && s.Batches > 0, "producer %d with last offset %d is not in the log", id, s.LastOffset)
	case c.explained(s, &e):
	default:
		newer := e.Producer.Epoch == s.Producer.Epoch && e.Batches > 0 && e.LastOffset > s.LastOffset
		older := c.last && s.Batches > 0 && e.LastOffset != s.LastOffset && !c.onlyMarkersLeft(s, &e)
		moved := e.Producer.Epoch == s.Producer.Epoch && s.LastSequence >= 0 && e.LastSequence == s.LastSequence && e.LastOffset != s.LastOffset
		c.reportf(newer || older || moved, "producer %d: the snapshot says %s, the log says %s", id, describe(s), describe(&e))
	}
}

// beforeReplay reports whether the producer's state in the snapshot may be from before the
// start of the replay.
func (c *snapshotCheck) beforeReplay(s *producerstate.Info) bool {
	return !c.r.complete && (s.Batches == 0 || c.r.mayLack(s.LastOffset))
}

// onlyMarkersLeft reports whether the replay has no batch of a producer because it began after them.
func (c *snapshotCheck) onlyMarkersLeft(s, e *producerstate.Info) bool {
	return e.Batches == 0 && s.Batches > 0 && c.r.mayLack(s.LastOffset)
}

// explained reports whether a difference can be due to batches before the start of the replay,
// to a producer that expired and returned, or to erasure.
func (c *snapshotCheck) explained(s, e *producerstate.Info) bool {
	equal := *e
	if s.CoordinatorEpoch == -1 || e.CoordinatorEpoch == -1 && !c.r.complete {
		equal.CoordinatorEpoch = s.CoordinatorEpoch
	}
	if s.TxnFirst >= 0 && c.r.mayLack(s.TxnFirst) && (e.TxnFirst >= 0 || e.Batches == 0) {
		equal.TxnFirst = s.TxnFirst
	}
	if c.onlyMarkersLeft(s, e) {
		equal.Batches, equal.LastOffset, equal.LastSequence, equal.OffsetDelta = s.Batches, s.LastOffset, s.LastSequence, s.OffsetDelta
	}
	isErasedInPart := s.Batches > 0 && s.LastOffset-int64(s.OffsetDelta) < c.v.report.LogStart
	if isErasedInPart && e.LastTimestamp < s.LastTimestamp { // An erased record had the greatest timestamp of the batch.
		equal.LastTimestamp = s.LastTimestamp
	}
	return equal == *s
}

func describe(i *producerstate.Info) string {
	return fmt.Sprintf("epoch %d, last sequence %d at offset %d (batch of %d), timestamp %d, coordinator epoch %d, open transaction from %d",
		i.Producer.Epoch, i.LastSequence, i.LastOffset, i.OffsetDelta+1, i.LastTimestamp, i.CoordinatorEpoch, i.TxnFirst)
}
