package log

import (
	"bytes"

	"github.com/oncelog/oncelog/index"
	"github.com/oncelog/oncelog/internal/partition/segment"
)

// A log is idle if it ends at its recovery point after a crash, and its files need no change.
// Its batches are on the disk, so recovery does not write them or their indexes again. It
// still syncs the length of the segment and the directory, at once or later: a truncation or a recovery that was
// interrupted before its syncs leaves files that look the same.
//
// A log counts as idle only if no other program wrote it, it took no append since it was last opened,
// and its indexes match.

// checkIdle sets p.idle and p.timesEnded. It is called before recovery changes a file.
func (p *loader) checkIdle() {
	l := p.log
	if l.o.Clean || !p.source.Gaps.None() || len(p.plan.Walked) != 1 || len(p.plan.Cuts)+len(p.events) > 0 || len(p.pieces) > 0 && !p.wrote ||
		p.plan.Listing.Pending() || l.opening.end != l.o.Points.RecoveryPoint {
		return
	}
	w := &p.plan.Walked[0]
	has := func(k segment.Kind, entries []byte) bool {
		if w.Files.Paths[k] == "" {
			return len(entries) == 0 && (k == segment.KindTxnIndex || l.opening.end == 0) // see opening.unindexed
		}
		return w.Filed(k, entries)
	}
	if !has(segment.KindOffsetIndex, w.Indexer.Offsets.AppendTo(nil, 0)) || !has(segment.KindTxnIndex, w.Txns.AppendTo(nil, 0)) {
		return
	}
	times := w.Indexer.TimeIndex.AppendTo(nil, 0)
	ended := index.LoadTime(w.Files.Base, bytes.Clone(times), w.End.Offset)
	_, err := ended.MaybeAppend(w.Indexer.Times.Max)
	p.timesEnded = err == nil && has(segment.KindTimeIndex, ended.AppendTo(nil, 0))
	p.idle = p.timesEnded || has(segment.KindTimeIndex, times)
}

// hasClosedIndexes reports whether the indexes of an idle log are complete and on the disk,
// provided that it has a producer snapshot at its end. Closing and sealing write that snapshot
// after they have synced the indexes. Only a deletion of records writes one without. After a
// truncation the snapshot can be older than the last entry of the time index; see needsTimeSync.
func (p *loader) hasClosedIndexes() bool {
	return p.timesEnded && (p.log.opening.start == 0 || p.plan.Walked[0].End.Pos == 0)
}

// needsTimeSync reports whether the log is idle, and Close will leave its time index as it is. A
// Close that was killed may have written the last entry without syncing it.
func (p *loader) needsTimeSync() bool {
	return p.idle && p.log.opening.asLeft && p.plan.Walked[0].End.Pos > 0
}
