package log

import (
	"bytes"
	"errors"
	"os"

	"github.com/oncelog/oncelog/index"
	"github.com/oncelog/oncelog/internal/segment"
	"github.com/oncelog/oncelog/internal/vfs"
)

// A log is idle if it ends at its recovery point after a crash, and its files need no change.
// Its batches are on the device, so recovery does not write them or their indexes again. It
// still syncs the length of the segment and the directory: a truncation or a recovery that was
// interrupted before its syncs leaves files that look the same.

// checkIdle sets p.idle and p.timesEnded. It is called before recovery changes a file.
func (l *Log) checkIdle(p *loadPlan) {
	if l.o.Clean || !l.o.OwnOnly || len(p.walked) != 1 || len(p.cuts)+len(p.events)+len(l.o.Pieces) > 0 ||
		p.listing.Pending() || l.loadedEnd != l.o.Points.RecoveryPoint {
		return
	}
	w := &p.walked[0]
	has := func(k segment.Kind, entries []byte) bool {
		if w.files.Paths[k] == "" {
			return k == segment.KindTxnIndex && len(entries) == 0
		}
		file, err := vfs.ReadFile(l.o.FS, w.files.Paths[k], smallFileMax)
		return err == nil && bytes.Equal(file, entries) // a file that cannot be read is replaced
	}
	if !has(segment.KindOffsetIndex, w.indexer.Offsets.AppendTo(nil, 0)) || !has(segment.KindTxnIndex, w.txns.AppendTo(nil, 0)) {
		return
	}
	times := w.indexer.TimeIndex.AppendTo(nil, 0)
	ended := index.LoadTime(w.files.Base, bytes.Clone(times), w.next)
	_, err := ended.MaybeAppend(w.indexer.Times.Max)
	p.timesEnded = err == nil && has(segment.KindTimeIndex, ended.AppendTo(nil, 0))
	p.idle = p.timesEnded || has(segment.KindTimeIndex, times)
}

// hasClosedIndexes reports whether the indexes of an idle log are complete and on the device,
// provided that it has a producer snapshot at its end. Closing and sealing write that snapshot
// after they have synced the indexes. Only a deletion of records writes one without. After a
// truncation the snapshot can be older than the last entry of the time index; see syncTimeIndex.
func (l *Log) hasClosedIndexes(p *loadPlan) bool {
	return p.timesEnded && (l.loadedStart == 0 || p.walked[0].size == 0)
}

// syncTimeIndex syncs the time index of an idle log that Close will leave as it is. A Close that
// was killed may have written the last entry without syncing it.
func (l *Log) syncTimeIndex(p *loadPlan) error {
	if !p.idle || !l.asLeft || p.walked[0].size == 0 {
		return nil
	}
	f, err := l.o.FS.OpenFile(p.walked[0].files.Paths[segment.KindTimeIndex], os.O_RDWR, 0)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}
