package log

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/oncelog/oncelog/internal/ctxlock"
	"github.com/oncelog/oncelog/internal/plant"
	"github.com/oncelog/oncelog/internal/segment"
)

// DeleteRecords raises the log start to offset and returns the new log start. -1 means
// the high watermark. When it returns, the log start is durable, so deleted records do
// not reappear. The offset may be inside a batch. Producer state is kept. Segments that
// are completely below the offset are removed.
//
// As in Kafka, the offset may be inside an ongoing transaction. If that is committed,
// readers see only its remaining records, and EventTransactionCut reports this. To keep
// ongoing transactions complete, delete only up to Frontiers().LastStable.
//
// Errors: *OffsetError above the high watermark, ErrNotDeletable where only
// compaction may remove records.
func (l *Log) DeleteRecords(ctx context.Context, offset int64) (int64, error) {
	return finished(ctx, l, func() (int64, error) { return l.deleteBelow(ctx, offset, false) })
}

// DeleteSuperseded does the same as DeleteRecords for the owner of a state topic, which
// is compacted. The caller must first have durably rewritten the current records below
// offset. For a state topic of a store it returns ErrInternalTopic.
func (l *Log) DeleteSuperseded(ctx context.Context, offset int64) (int64, error) {
	if err := stateOfStore(l); err != nil {
		return 0, err
	}
	return held{l}.DeleteSuperseded(ctx, offset)
}

func (l *Log) deleteBelow(ctx context.Context, offset int64, superseded bool) (int64, error) {
	if err := ctxlock.Lock(ctx, &l.maintainMu); err != nil {
		return 0, err
	}
	defer l.maintainMu.Unlock()
	if err := l.writable(); err != nil {
		return 0, err
	}
	if c := l.config.Load(); c.Compact && !c.Delete && !superseded {
		return 0, ErrNotDeletable
	}
	f := l.Frontiers()
	if offset == -1 {
		offset = f.HighWatermark
	}
	if offset < 0 || offset > f.HighWatermark {
		return f.LogStart, &OffsetError{Requested: offset, LogStart: f.LogStart, LogEnd: f.HighWatermark}
	}
	if offset <= f.LogStart {
		return f.LogStart, nil
	}
	cut := Event{Kind: EventTransactionCut, To: offset}
	for _, t := range l.Ongoing() {
		if t.First >= offset || superseded {
			break
		}
		if cut.Count++; cut.Count == 1 {
			cut.From = t.First
		}
	}
	if err := l.advanceStart(ctx, offset); err != nil {
		return l.front.logStart.Load(), err
	}
	if cut.Count > 0 {
		l.event(cut)
	}
	return offset, nil
}

// Retain removes the oldest segments as configured: those below the log start, then by
// size, then by age. It removes nothing at or above the last stable offset, because
// transactions must be complete when they are committed, and nothing from a log that
// begins in a remote store. It returns the number of removed segments. A second call at
// the same time removes nothing.
func (l *Log) Retain(ctx context.Context) (int, error) {
	return finished(ctx, l, func() (int, error) { return l.retain(ctx) })
}

func (l *Log) retain(ctx context.Context) (int, error) {
	if err := ctxlock.Lock(ctx, &l.maintainMu); err != nil {
		return 0, err
	}
	defer l.maintainMu.Unlock()
	if err := l.writable(); err != nil {
		return 0, err
	}
	if l.remote(l.view.Load().segments) {
		return 0, nil // only the owner of the remote store knows the age and size of what it has
	}
	before := len(l.view.Load().segments)
	age, bytes := l.config.Load().retention()
	start, all, err := l.retained(age, bytes)
	if err != nil {
		return 0, err
	}
	if all {
		// All segments are removed, and the log continues in a new one. Check the size
		// and age again only if records were appended meanwhile, because sealing has
		// changed the time of the file. On a full disk the roll or the sealing can fail, and
		// removing the segments is what makes room for them.
		if err := l.rollForRetention(); err != nil && !errors.Is(err, ErrNoSpace) {
			return 0, err
		}
		segments := l.view.Load().segments
		before = len(segments)
		if segments[before-1].Base != start {
			if start, _, err = l.retained(age, bytes); err != nil {
				return 0, err
			}
		}
	}
	if err := l.advanceStart(ctx, max(start, l.front.logStart.Load())); err != nil {
		return 0, err
	}
	return before - len(l.view.Load().segments), nil
}

func (l *Log) rollForRetention() error {
	now := l.o.Now().UnixMilli()
	l.appendMu.Lock()
	if l.appendMu.busy { // the operation that blocks appends may be waiting for maintainMu: try another time
		l.appendMu.Unlock()
		return nil
	}
	err := l.writable()
	if err == nil && l.active.Size() > 0 {
		err = l.rollLocked(l.front.logEnd.Load(), now, 0)
	}
	l.appendMu.Unlock()
	if err != nil {
		return l.refused(err)
	}
	return l.sealAll()
}

// retention returns the limits of a log. 0 is no limit.
func (c *Config) retention() (age time.Duration, bytes int64) {
	if !c.Delete {
		return 0, 0
	}
	return c.RetentionAge, c.RetentionBytes
}

// retained returns the log start after retention with these limits, which is the base offset of
// the first segment to keep. all is set if no segment must be kept.
func (l *Log) retained(age time.Duration, bytes int64) (start int64, all bool, err error) {
	v := l.view.Load()
	start = l.front.logStart.Load()
	lastStable, end := l.front.lastStable.Load(), l.front.logEnd.Load()
	excess := int64(-1)
	if bytes > 0 {
		excess = -bytes
		for _, s := range v.segments {
			excess += s.Size()
		}
	}
	bySize := true // the first segment that size keeps ends what size removes
	now := l.o.Now().UnixMilli()
	for i, s := range v.segments {
		last := i == len(v.segments)-1
		next := end
		if !last {
			next = v.segments[i+1].Base
		}
		if next > lastStable || last && s.Size() == 0 {
			return start, false, nil
		}
		bySize = bySize && excess-s.Size() >= 0
		old := false
		if age > 0 {
			if old, err = l.isOlder(s, now, l.o.Clock.Ago(age)); err != nil {
				return 0, false, err
			}
		}
		if below := !last && next <= start; !below && !bySize && !old {
			return start, false, nil
		}
		excess -= s.Size()
		start = max(start, next)
	}
	return start, true, nil
}

// isOlder reports whether every record of a segment is from before a time. If no record has
// a timestamp, or one has a timestamp in the future (which could be years away, or in
// nanoseconds), it uses the modification time of the file. All times are in ms.
func (l *Log) isOlder(s *segment.Segment, now, than int64) (bool, error) {
	times, err := s.Times()
	if err != nil {
		return false, err
	}
	if times.Max.Timestamp >= 0 && times.Max.Timestamp <= now {
		return times.Max.Timestamp < than, nil
	}
	info, err := l.o.FS.Stat(s.Path(segment.KindLog))
	if err != nil {
		return false, err
	}
	return info.ModTime().Add(l.o.Clock.Correction()).UnixMilli() < than, nil
}

// advanceStart durably raises the log start, and then removes the segments below it. The
// caller must hold maintainMu.
func (l *Log) advanceStart(ctx context.Context, start int64) error {
	if l.o.role != nil && start > l.front.logStart.Load() {
		return commitStart(ctx, l, start)
	}
	return l.moveStart(ctx, start)
}

// moveStart is advanceStart for a log start that needs no quorum, or has it.
func (l *Log) moveStart(ctx context.Context, start int64) error {
	if start == l.front.logStart.Load() && l.segmentsBelow(start) == 0 {
		return nil
	}
	if err := l.syncAll(ctx); err != nil {
		return err
	}
	points := l.points()
	points.LogStart = start
	if plant.Enabled && plant.Is(plant.StartNotRecorded) {
		points.LogStart = l.front.logStart.Load()
	}
	if err := l.record(ctx, points); err != nil {
		return fmt.Errorf("record the log start %d: %w", start, err)
	}
	if start > l.front.logStart.Load() {
		defer l.o.Workers.noteRemoval(l)
	}
	l.front.setStart(start)
	l.epochs.truncateStart(start)
	l.front.wake()
	if l.o.Checkpoints == nil { // only the leader epochs show the next opening that the segments below are not lost
		if err := l.epochs.write(l.o.FS, l.o.Dir); err != nil {
			return fmt.Errorf("write the leader epochs from %d on: %w", start, err)
		}
	}
	return l.removal.below(start)
}

// segmentsBelow returns the number of durable segments that are completely below an offset. It
// never counts the last one.
func (l *Log) segmentsBelow(offset int64) (n int) {
	v := l.view.Load()
	offset = min(offset, max(l.front.durable.Load(), l.filed.Load()))
	for n < len(v.segments)-1 && v.segments[n+1].Base <= offset {
		n++
	}
	return n
}

// syncAll makes the log durable before segments are removed. On a full disk it does so
// without a checkpoint and uses the reserved space, because removing segments frees
// space.
func (l *Log) syncAll(ctx context.Context) error {
	l.appendMu.Lock()
	full := l.noSpace
	l.appendMu.Unlock()
	if full {
		if err := l.releasePrepared(); err != nil {
			return err
		}
	}
	_, err := l.checkpoint(ctx)
	if !errors.Is(err, ErrNoSpace) {
		return err
	}
	if l.o.role != nil { // after a crash it ends at its recovery point, which must not be below its start
		return l.o.Workers.withReserve(func() error { _, err := l.checkpoint(ctx); return err })
	}
	// The records may be all that has the leader epochs.
	err = l.o.Workers.withReserve(func() error { return l.epochs.write(l.o.FS, l.o.Dir) })
	if err != nil && !errors.Is(err, ErrNoSpace) {
		return err
	}
	return l.o.Workers.withReserve(l.flush)
}
