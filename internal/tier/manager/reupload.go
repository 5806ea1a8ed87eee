package manager

import (
	"context"

	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/tier"
	"github.com/oncelog/oncelog/log"
)

// reupload uploads offsets again whose object or record is wrong, and sets j.recorded if it has. The new segment
// replaces only the wrong one, whose objects are orphans afterwards.
func (m *Manager) reupload(ctx context.Context, s tier.Session, j *job, cause error) error {
	j.from, j.again = max(j.from, j.replaces.Base, owner.Inside(j.log).LocalStart()), true
	err := m.runJob(ctx, s, j)
	if j.recorded {
		m.o.Store.Report(storage.Event{Kind: storage.EventTierDropped, Partition: j.log.Partition(), From: j.from, To: j.next, Err: cause})
	}
	return err
}

// gapJob returns the upload of the first local segment in the offsets [from, next), which the table lacks.
func gapJob(l *log.Log, from, next int64) *job {
	for s := range l.Segments() {
		if s.Base > from {
			next = min(next, s.Base)
			break
		}
	}
	return &job{log: l, from: from, next: next}
}

// hasRecords reports whether a log has all records of a segment that are not deleted. It has not if a repair has
// put empty batches in their place, which are smaller.
func hasRecords(l *log.Log, e *tier.Entry) bool {
	if start := l.Frontiers().LogStart; e.Base < start {
		return owner.Inside(l).LocalStart() == start && start < e.Next && !hasFiller(l, start, e.Next)
	}
	return localBytes(l, e) >= e.Size
}

// hasFiller reports whether some of the offsets [from, next) are in a batch without records, or cannot be read.
func hasFiller(l *log.Log, from, next int64) bool {
	for from < next {
		f, err := l.Read(from, log.ReadOptions{})
		if err != nil {
			return true
		}
		before, empty := from, false
		for b := range f.Batches() {
			from, empty = b.NextOffset(), empty || b.BaseOffset() < next && b.RecordCount() == 0
		}
		if f.Close(); empty || from == before {
			return true
		}
	}
	return false
}

// localBytes returns the size of the offsets of a segment in a log, or 0 if the log cannot read all of them.
func localBytes(l *log.Log, e *tier.Entry) int64 {
	if e.Base < owner.Inside(l).LocalStart() || e.Next > l.Frontiers().LogEnd {
		return 0
	}
	bytes, _ := owner.Inside(l).Tier().Bytes(e.Base, e.Next) // 0 after an error
	return bytes
}
