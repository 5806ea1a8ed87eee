package log

import (
	"bytes"
	"context"
	"errors"
	"math"
	"path/filepath"
	"slices"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/quorum"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log/internal/appendlock"
)

// A member of a cluster stores the large portions of an entry in their segments when the entry is logged, so that the
// Raft log needs no copy of them. The leader has published those batches already. A follower writes them ahead: behind
// the published bytes of the active segment, where they will belong. Applying the entry then only publishes them.
//
// Readers, copies and uploads end at the published bytes, and recovery cuts a member's log at its recovery point, so
// none of them sees a byte that was written ahead. Two rules keep the segment as it would be without those bytes:
//
//   - Nothing is written ahead where an append has been allowed to write.
//   - Before an append writes over such bytes, or the segment is rolled, all of them are overwritten with zeros.
//
// The Raft log needs no notice of that, because its file system sees the write; see internal/cluster/pins.

// ahead has the frames behind the published bytes of the active segment. The append lock guards it. Frames are written
// and erased only with flushMu held.
type ahead struct {
	frames []aheadFrame // in the order of their positions
	floor  int64        // an append may be writing below this position
	term   int32        // no entry of an earlier term can be applied any more
}

// aheadFrame is batches that were written ahead. The offset and the leader epoch of the first one identify them,
// because a term has one leader, which assigns each offset once.
type aheadFrame struct {
	pos, size int64
	first     int64
	epoch     int32
	isStored  bool // otherwise the file may have any part of it
}

var lackErasure = &lack{
	what: "a segment without the batches of entries that were not applied",
	request: func(ctx context.Context, l *Log, _ demand) error {
		_, err := l.run(ctx, l.eraseAhead)
		return err
	},
}

// allow lets an append write the active segment up to a position, or returns lackErasure.
func (a *ahead) allow(end int64) error {
	if len(a.frames) > 0 && a.frames[0].pos < end {
		return lackErasure
	}
	a.floor = end
	return nil
}

// take reports whether the active segment has the batches of a committed run at a position. They then no longer count
// as written ahead.
func (a *ahead) take(pos int64, run *replicaRun) bool {
	want := aheadFrame{pos: pos, size: int64(run.Size), first: run.BaseOffset, epoch: run.LeaderEpoch, isStored: true}
	if len(a.frames) == 0 || a.frames[0] != want || !run.committed {
		return false
	}
	a.frames = slices.Delete(a.frames, 0, 1)
	a.floor = pos + want.size
	return true
}

// add adds the frames of a portion, and reports whether their place was free. It refuses a late portion of a replaced
// entry, because nothing would erase that.
func (a *ahead) add(p *quorum.Portion) bool {
	next := slices.IndexFunc(a.frames, func(f aheadFrame) bool { return f.pos+f.size > p.Pos })
	if next < 0 {
		next = len(a.frames)
	} else if a.frames[next].pos < p.Pos+p.Size {
		return false
	}
	if p.Pos < a.floor || batch.Batch(p.Frames[0].Batches).LeaderEpoch() < a.term {
		return false
	}
	pos := p.Pos
	for i, f := range p.Frames {
		b, size := batch.Batch(f.Batches), int64(len(f.Batches))
		a.frames = slices.Insert(a.frames, next+i, aheadFrame{pos: pos, size: size, first: b.BaseOffset(), epoch: b.LeaderEpoch()})
		pos += size
	}
	return true
}

// setStored records whether the frames that begin in a range of positions are stored.
func (a *ahead) setStored(from, to int64, isStored bool) {
	for i := range a.frames {
		if f := &a.frames[i]; from <= f.pos && f.pos < to {
			f.isStored = isStored
		}
	}
}

// PrepareStore sets the path and the function of a portion whose frames Foresee has placed into a segment. It reports
// whether that segment may take them.
func (in inside) PrepareStore(base int64, p *quorum.Portion) bool {
	l := in.Of
	v := l.view.Load()
	s := v.segments[max(v.find(base), 0)]
	if s.Base != base || l.writable() != nil || l.shortage() != nil {
		return false
	}
	p.Path = filepath.Clean(s.Path(segment.KindLog))
	p.Store = func(stored func()) {
		// No append may be waiting to get this error, so the store learns of it here.
		_ = l.reportError(l.storePortion(s, p, stored))
	}
	return true
}

// storePortion implements quorum.Portion.Store. After an I/O error the log has failed, so that no later sync of the
// segment counts. It returns only that failure.
func (l *Log) storePortion(s *segment.Segment, p *quorum.Portion, stored func()) error {
	store := l.writeAhead
	if l.o.role.Admit(false) == nil {
		store = l.syncPublished
	}
	l.flushMu.Lock()
	defer l.flushMu.Unlock()
	if l.writable() != nil {
		return nil
	}
	err := s.WithFile(func(f vfs.File) error {
		err := store(s, f, p)
		if err == nil {
			err = l.syncNames()
		}
		if err == nil {
			stored()
		}
		return err
	})
	return l.failUnlessDeclined(err)
}

// errDeclined reports that a segment does not take a portion, and has not failed.
var errDeclined = errors.New("the segment does not take the portion")

// failUnlessDeclined disables appends if a portion was not stored because of an I/O error, and returns that failure.
func (l *Log) failUnlessDeclined(err error) error {
	switch {
	case err == nil, err == errDeclined, errors.Is(err, wal.ErrNotWritten), errors.Is(err, segment.ErrGone):
		return nil
	case vfs.IsOutOfFiles(err): // No sync was attempted.
		return nil
	}
	return l.fail("write", err)
}

// syncPublished makes a leader's portion durable. The caller holds flushMu.
func (l *Log) syncPublished(s *segment.Segment, _ vfs.File, p *quorum.Portion) error {
	l.flushMu.AssertHeld()
	buffer := s.Buffer()
	if buffer == nil || p.Pos+p.Size > s.Size() {
		return errDeclined
	}
	// The entries are those of another leader if this one was just deposed.
	var head [batch.HeaderSize]byte
	pos := p.Pos
	for _, f := range p.Frames {
		if _, err := buffer.ReadAt(head[:], pos); err != nil || !bytes.HasPrefix(f.Batches, head[:]) {
			return errDeclined
		}
		pos += int64(len(f.Batches))
	}
	return buffer.WriteOnce(pos)
}

// writeAhead makes a follower's portion durable. The caller holds flushMu.
func (l *Log) writeAhead(s *segment.Segment, file vfs.File, p *quorum.Portion) error {
	l.flushMu.AssertHeld()
	end := p.Pos + p.Size
	if end > l.config.Load().SegmentBytes {
		return errDeclined
	}
	if need := end - s.Size() + segment.MarkerReserve; !s.Claim(need) {
		if err := l.advance.extend(s, need); vfs.IsShortage(err) {
			return errDeclined
		} else if err != nil {
			return err
		}
	}

	l.appendMu.Lock()
	holder := l.appendMu.HolderLocked()
	isFree := l.active == s && p.Pos >= s.Size() && (holder == appendlock.None || holder == appendlock.Write) && l.ahead.add(p)
	l.appendMu.Unlock()
	if !isFree {
		return errDeclined
	}

	parts := make([][]byte, len(p.Frames))
	for i, f := range p.Frames {
		parts[i] = f.Batches
	}
	if _, err := file.WriteVAt(parts, p.Pos); vfs.IsShortage(err) {
		return errDeclined
	} else if err != nil {
		return err
	}
	if err := file.Datasync(); err != nil {
		return err
	}
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	l.ahead.setStored(p.Pos, end, true)
	return nil
}

// EraseAhead erases what was written ahead if some of it is from a term before the given one. Later portions of
// those terms are declined.
func (in inside) EraseAhead(term int32) error {
	l := in.Of
	l.appendMu.Lock()
	l.ahead.term = term
	isDue := slices.ContainsFunc(l.ahead.frames, func(f aheadFrame) bool { return f.epoch < term })
	l.appendMu.Unlock()
	if !isDue {
		return nil
	}
	return l.eraseAhead()
}

// eraseAhead durably overwrites all that was written ahead with zeros. After a shortage it can be called again.
func (l *Log) eraseAhead() error {
	l.flushMu.Lock()
	defer l.flushMu.Unlock()
	if err := l.writable(); err != nil {
		return err
	}
	l.appendMu.Lock()
	l.ahead.setStored(0, math.MaxInt64, false)
	s, frames := l.active, slices.Clone(l.ahead.frames)
	l.appendMu.Unlock()
	if len(frames) == 0 {
		return nil
	}

	err := s.WithFile(func(file vfs.File) error {
		for _, f := range frames {
			if err := writeZeros(file, f.pos, f.pos+f.size); err != nil {
				return vfs.NoSpace(err)
			}
		}
		if err := file.Datasync(); err != nil {
			return l.fail("sync", err)
		}
		return nil
	})
	if isTemporary(err) || errors.Is(err, ErrLatched) {
		return err
	} else if err != nil {
		return l.fail("erase the batches of entries that were not applied in", err)
	}

	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	l.ahead.frames = nil
	l.ahead.floor = math.MaxInt64 // The append that has waited for this comes before the next portion.
	return nil
}

// writeZeros overwrites the bytes of a file from one position up to another.
func writeZeros(f vfs.File, from, to int64) error {
	zeros := make([]byte, min(to-from, writeBackBytes))
	for ; from < to; from += int64(len(zeros)) {
		if _, err := f.WriteAt(zeros[:min(to-from, int64(len(zeros)))], from); err != nil {
			return err
		}
	}
	return nil
}
