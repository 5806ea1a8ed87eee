package log

import (
	"context"
	"errors"
	"os"
	"slices"
	"sync/atomic"

	"github.com/oncelog/oncelog/internal/ctxlock"
	"github.com/oncelog/oncelog/internal/logscan"
	"github.com/oncelog/oncelog/internal/plant"
	"github.com/oncelog/oncelog/internal/segment"
	"github.com/oncelog/oncelog/internal/vfs"
)

// byteRange is a range of bytes [from, to) in the segment at base that can be read, but may be
// missing on the device, because an earlier process may have failed to sync it.
type byteRange struct{ base, from, to int64 }

// postponed has the ranges that recovery could not rewrite for lack of space.
type postponed struct {
	ranges []byteRange // guarded by maintainMu
	any    atomic.Bool // ranges is not empty
}

// rewrite writes the scanned parts of the log again in place, so that their pages are dirty,
// and syncs them. It omits the pieces that Recover has just written, and the batches of an
// idle log.
//
// A file system that copies blocks needs space for that. If there may be none, a log at
// DurabilityOS does it with its next checkpoint. Until then the recovery point stays, and the
// log is as durable as before the crash.
func (p *loader) rewrite(ctx context.Context, r *Recovery) error {
	l := p.log
	if l.o.Clean || plant.Enabled && plant.Is(plant.NotRewritten) {
		return nil
	}
	mayWait := l.level() == DurabilityOS && !l.o.Journaled
	for i := range p.plan.Walked {
		w := &p.plan.Walked[i]
		if err := ctx.Err(); err != nil {
			return err
		}
		r.CheckedBytes += w.End.Pos - w.From
		from := w.Durable
		if mayWait && w.End.Offset > l.o.Points.RecoveryPoint && l.o.Workers != nil && l.o.Workers.Room().IsShort() {
			from = w.End.Pos
		}
		if p.idle {
			from = w.End.Pos
		}
		err := p.rewriteWalked(w, from)
		if mayWait && vfs.IsFull(err) {
			from, err = w.End.Pos, p.restoreLength(w)
			p.idle, p.timesEnded = false, false // the length is not synced
		}
		if err != nil {
			return err
		}
		if from > w.Durable && !p.idle {
			l.postponed.ranges = append(l.postponed.ranges, byteRange{w.Files.Base, w.Durable, w.End.Pos})
			l.postponed.any.Store(true)
			l.recoveryPoint = min(l.recoveryPoint, l.o.Points.RecoveryPoint)
		}
	}
	return nil
}

// rewriteWalked writes the length of a segment again, and its bytes from a position on.
func (p *loader) rewriteWalked(w *logscan.Walked, from int64) error {
	f, err := p.log.o.FS.OpenFile(w.Files.Paths[segment.KindLog], os.O_RDWR, 0)
	if err != nil {
		return err
	}
	if w.End.Offset >= p.log.o.Points.RecoveryPoint {
		err = segment.RewriteLength(f, w.End.Pos)
	}
	if err == nil {
		err = p.rewriteRange(f, w.Files.Base, from, w.End.Pos)
	}
	if err == nil {
		err = f.Datasync()
	}
	return errors.Join(err, f.Close())
}

// restoreLength truncates a segment to its length if RewriteLength extended it and then failed
// on a full device. In a log that is closed cleanly the additional byte would be damage.
func (p *loader) restoreLength(w *logscan.Walked) error {
	f, err := p.log.o.FS.OpenFile(w.Files.Paths[segment.KindLog], os.O_RDWR, 0)
	if err != nil {
		return err
	}
	size, err := f.Size()
	if err == nil && size > w.End.Pos && w.End.Offset >= p.log.o.Points.RecoveryPoint {
		err = f.Truncate(w.End.Pos)
	}
	return errors.Join(err, f.Close())
}

// rewriteRange writes bytes [from, to) of the segment at base again.
func (p *loader) rewriteRange(f vfs.File, base, from, to int64) error {
	for _, w := range p.pieces {
		if w.Segment != base || w.Pos >= to || w.Pos+w.Length <= from {
			continue
		}
		if w.Pos > from {
			if err := copyInPlace(f, from, w.Pos-from); err != nil {
				return err
			}
		}
		from = w.Pos + w.Length
	}
	if from >= to {
		return nil
	}
	return copyInPlace(f, from, to-from)
}

// Number of bytes that are rewritten at once, and between two syncs on a full device.
const (
	rewriteBytes     = 1 << 20
	rewriteBytesFull = 64 << 10
)

// copyInPlace rewrites n bytes in place. On a full file system that copies blocks, a sync may
// free space for the next ones.
func copyInPlace(f vfs.File, pos, n int64) error {
	for step := int64(rewriteBytes); n > 0; {
		step = min(step, n)
		err := logscan.CopyRange(f, pos, f, pos, step)
		if vfs.IsFull(err) {
			step = min(step, rewriteBytesFull)
			if err = f.Datasync(); err == nil {
				err = logscan.CopyRange(f, pos, f, pos, step)
			}
		}
		if err != nil {
			return err
		}
		pos, n = pos+step, n-step
	}
	return nil
}

// Postponed reports whether the next checkpoint has to rewrite something for which recovery had
// no space.
func (l *Log) Postponed() bool { return l.postponed.any.Load() }

// catchUp rewrites what recovery had no space for. The next flush syncs it. The caller must
// hold maintainMu.
func (l *Log) catchUp(ctx context.Context) error {
	for len(l.postponed.ranges) > 0 {
		if err := ctx.Err(); err != nil {
			return err
		}
		s := l.postponed.ranges[0]
		if slices.ContainsFunc(l.view.Load().segments, func(other *segment.Segment) bool { return other.Base == s.base }) {
			if err := l.rewriteByteRange(s); err != nil {
				return l.unwritten("write again", segment.NoSpace(err))
			}
		}
		l.postponed.ranges = l.postponed.ranges[1:]
	}
	l.postponed.any.Store(false)
	return nil
}

func (l *Log) rewriteByteRange(s byteRange) error {
	f, err := l.o.FS.OpenFile(l.gaps.source.Path(s.base, segment.KindLog), os.O_RDWR, 0)
	if err != nil {
		return err
	}
	if err = copyInPlace(f, s.from, s.to-s.from); err == nil {
		err = f.Datasync()
	}
	return errors.Join(err, f.Close())
}

// catchUpContext locks maintainMu and calls catchUp.
func (l *Log) catchUpContext(ctx context.Context) error {
	if err := ctxlock.Lock(ctx, &l.maintainMu); err != nil {
		return err
	}
	defer l.maintainMu.Unlock()
	if l.life.is(stageClosed) {
		return ErrClosed
	}
	return l.catchUp(ctx)
}

// cut drops the ranges that a truncation at byte pos of the segment at base removes.
func (p *postponed) cut(base, pos int64) {
	for i := range p.ranges {
		if s := &p.ranges[i]; s.base == base {
			s.to = max(min(s.to, pos), s.from)
		}
	}
	p.ranges = slices.DeleteFunc(p.ranges, func(s byteRange) bool { return s.base > base })
}
