package log

import (
	"errors"
	"os"
	"time"

	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/vfs"
)

// Where timestamps are missing or doubtful, the modification time of a segment decides on retention, compaction and
// rolling. It must therefore stay the time of the last append. Recovery and Close also change the length of the file,
// so they put the time back. A log that is restarted often would otherwise never grow old.

// setModified sets the modification time of a segment.
func (l *Log) setModified(s *segment.Segment, t time.Time) error {
	f, err := l.o.FS.OpenFile(s.Path(segment.KindLog), os.O_RDWR, 0)
	if err != nil {
		return err
	}
	return errors.Join(vfs.SetModified(f, t), f.Close())
}

// restoreModified is setModified for a time that the segment had. It ignores every error, because a newer time
// only delays a deletion.
func (l *Log) restoreModified(s *segment.Segment, t time.Time) { _ = l.setModified(s, t) }

// restoreTimes puts back the times of the recovered segments. It leaves out those with batches above the recovery
// point, because a power loss may have taken the time of their last write.
func (p *loader) restoreTimes() {
	l := p.log
	isUnchanged := len(p.plan.Cuts) == 0 && (l.o.host.Clean || p.pace == deferMetadata)
	if isUnchanged {
		return
	}
	segments := l.view.Load().segments[len(p.plan.Sealed):]
	for i := range p.plan.Walked {
		w := &p.plan.Walked[i]
		if w.End.Pos == 0 || w.Durable < w.End.Pos {
			continue
		}
		l.restoreModified(segments[i], p.plan.Listing.Modified(w.Files.Base))
	}
}

// trimActive is Segment.Trim for the active segment of a log that takes no more appends.
func (l *Log) trimActive() error {
	if l.active.Size() == 0 || l.active.Room() == 0 {
		return l.active.Trim()
	}
	info, err := l.o.FS.Stat(l.active.Path(segment.KindLog))
	if err != nil { // Only the time is unknown; see restoreModified.
		return l.active.Trim()
	}
	if err := l.active.Trim(); err != nil {
		return err
	}
	l.restoreModified(l.active, info.ModTime())
	return nil
}

// activeSince returns the time in ms from which the age of the active segment counts after a start, if its timestamps
// cannot decide.
//
// No file has the time at which the segment began. Counting from the start or from the last append would never roll a
// log that is restarted often, and rolling at once would leave a tiny segment after each start. So the age counts from
// the last multiple of SegmentAge before the last append. Such a log then rolls once in each SegmentAge.
func (p *loader) activeSince() int64 {
	l := p.log
	now := l.o.Now().UnixMilli()
	if len(p.plan.Walked) == 0 {
		return now
	}
	w := &p.plan.Walked[len(p.plan.Walked)-1]
	modified := p.plan.Listing.Modified(w.Files.Base)
	if w.End.Pos == 0 || modified.IsZero() { // Only the journal may have had the segment.
		return now
	}
	written := modified.Add(l.o.host.Clock.Correction()).UnixMilli()
	age := max(l.config.Load().SegmentAge.Milliseconds(), 1)
	return min(written-written%age, now)
}
