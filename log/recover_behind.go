package log

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/index"
	"github.com/oncelog/oncelog/internal/basics/bufpool"
	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/internal/partition/loghost"
	"github.com/oncelog/oncelog/internal/partition/logscan"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/vfs"
)

// pace says which syncs Recover leaves for later. A log without a store leaves none.
type pace uint8

const (
	// syncAll: the log is durable when Recover returns, unless the disk is full.
	syncAll pace = iota
	// deferMetadata: the log ends at its recovery point, so its batches are on the disk. The length
	// of its segment and its names may not be; it is unsettled until they are synced.
	deferMetadata
	// deferData: the log is at DurabilityOS, and the page cache has outlived its process. It
	// continues as if that had gone on: the recovery point stays, and so does the durable frontier,
	// until a checkpoint or a caller has written the rest again and synced it.
	deferData
)

// Defer lets Recover leave syncs for later. The store calls it before Prepare. served is set
// if the last store was neither opening nor closing when it ended, and sameBoot if the machine has
// not stopped since and the store has the same level. Afterwards the store settles the log if it is
// Unsettled, and makes a checkpoint if it is Postponed.
func (in inside) Defer(served, sameBoot bool) {
	l := in.Of
	l.maintainMu.Lock()
	defer l.maintainMu.Unlock()
	if p := l.loader; p != nil {
		p.pace = p.choosePace(served, sameBoot)
	}
}

// choosePace returns how much may be left for later. Whatever removed valid batches must be
// durable before the log is used, or a power loss would bring them back. That holds for what this
// recovery removes, and for a truncation or recovery that was killed before its sync.
//
// So nothing is deferred if valid batches are cut, or in a replicated log. Unless the journal decides
// where the log ends, nothing is deferred with DurabilityFsync on the direct path either, or if the
// previous process died during startup or shutdown.
func (p *loader) choosePace(served, sameBoot bool) pace {
	o, plan := &p.log.o, p.plan
	if o.host.Clean {
		if len(plan.Walked) == 0 && plan.Offset == 0 { // a new log
			return deferMetadata
		}
		return syncAll
	}
	atOS := p.log.level() == DurabilityOS && !o.host.Journaled
	// Only a replica is truncated at DurabilityOS, and no truncation with a Backing leaves the
	// journal unused. What lies behind the end of the journal is cut whenever it comes back, as
	// long as the log stays in the journal.
	safe := served && (atOS || o.host.Backing != nil)
	if o.host.Journaled {
		safe = o.host.Backing != nil && p.log.level() == DurabilityFsync
	}
	if o.Replicated || !safe {
		return syncAll
	}
	if plan.Emptied || plan.PointBeyond || slices.ContainsFunc(plan.Cuts, func(c logscan.Cut) bool { return c.ValidAfter || c.Whole }) {
		return syncAll
	}
	torn := slices.ContainsFunc(plan.Cuts, func(c logscan.Cut) bool { return !c.Zeros })
	if plan.Offset == o.host.Points.RecoveryPoint && len(plan.Walked) == 1 && len(p.pieces)+len(p.events) == 0 && !torn {
		return deferMetadata
	}
	// What the coordinators do at an opening builds on what they find in the state topics.
	if atOS && sameBoot && !o.Partition.Internal() && len(plan.Walked) > 0 {
		return deferData
	}
	return syncAll
}

// deferSyncs ends a recovery that is not at syncAll.
func (p *loader) deferSyncs() error {
	l := p.log
	if p.epochsWrong() {
		if _, err := l.writeEpochs(); err != nil {
			return err
		}
	}
	if err := l.syncNames(); err != nil { // of snapshots that were removed
		return err
	}
	if !p.idle { // the files may have entries of batches that are lost: no checkpoint may leave them
		l.indexed[l.active.Base] = -indexLagMax
	}
	if p.pace == deferData {
		l.unsyncedNames.Add(1)
		return nil
	}
	w := &p.plan.Walked[0]
	l.postponed.unsettle(deferredSyncs{length: true, timeIndex: p.needsTimeSync(),
		size: w.End.Pos, modified: p.plan.Listing.Modified(w.Files.Base)})
	return nil
}

// epochsWrong reports whether the file of leader epochs has something that the log has not. What
// it only lacks is learned from the batches again, and what it has of deleted records is removed again.
func (p *loader) epochsWrong() bool {
	f, known := &p.plan.Epochs, p.log.epochs.Stored()
	if f.Refused != nil || f.Err != nil && !errors.Is(f.Err, fs.ErrNotExist) {
		return true
	}
	filed := f.Entries
	if len(known) > 0 && known[0].Start == p.plan.Start {
		first := known[0]
		for len(filed) > 0 && filed[0].Start <= first.Start && filed[0].Epoch <= first.Epoch {
			filed = filed[1:]
		}
		known = known[1:]
	}
	return len(filed) > len(known) || !slices.Equal(filed, known[:len(filed)]) || p.pace == deferMetadata
}

// deferredSyncs has what has to be synced of an unsettled log, beside its directory.
type deferredSyncs struct {
	length    bool // of the active segment
	timeIndex bool // of the active segment

	// The active segment as recovery found it. Its size is 0 in a new log.
	size     int64
	modified time.Time
}

// runDeferredSyncs makes the syncs that recovery has left, if any. The caller must hold maintainMu.
func (l *Log) runDeferredSyncs() error {
	l.maintainMu.AssertHeld()
	if !l.postponed.unsettled.Load() {
		return nil
	}
	active, err := l.rewriteLength()
	if err == nil && l.postponed.deferredSyncs.length {
		err = syncFile(l.o.FS, active.Path(segment.KindLog))
	}
	if err == nil && l.postponed.deferredSyncs.timeIndex {
		err = rewriteLastTime(l.o.FS, active, true)
	}
	if err == nil {
		err = l.o.FS.SyncDir(l.o.Dir)
	}
	if err != nil {
		return l.unwritten("sync", vfs.NoSpace(err))
	}
	l.postponed.unsettled.Store(false)
	l.advanceDurable()
	return nil
}

// rewriteLength sets the length of the active segment again, if that is owed, and returns the
// segment. One that was rolled meanwhile is synced when it is sealed.
func (l *Log) rewriteLength() (*segment.Segment, error) {
	segments := l.view.Load().segments
	active := segments[len(segments)-1]
	if !l.postponed.deferredSyncs.length {
		return active, nil
	}
	f, err := l.o.FS.OpenFile(active.Path(segment.KindLog), os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	err = active.WithLength(func() error {
		size, err := f.Size()
		if err != nil {
			return err
		}
		if err = segment.RewriteLength(f, size); err != nil {
			return errors.Join(err, f.Truncate(size))
		}
		// An append needs room first, which it cannot get meanwhile. So no write is under way.
		found := &l.postponed.deferredSyncs
		isAsFound := active.Room() == 0 && active.Size() == found.size && l.front.LogEnd() == l.opening.end
		if isAsFound && found.size > 0 {
			l.restoreModified(active, found.modified)
		}
		return nil
	})
	return active, errors.Join(err, f.Close())
}

// rewriteLastTime writes the last entry of a time index again; see needsTimeSync. Unless durably is set,
// it leaves the sync to the caller where that is enough.
func rewriteLastTime(fsys vfs.FS, s *segment.Segment, durably bool) error {
	path := s.Path(segment.KindTimeIndex)
	f, err := fsys.OpenFile(path, os.O_RDWR, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil // the segment was rolled, and sealing writes its indexes
	} else if err != nil {
		return err
	}
	size, err := f.Size()
	pos := max(size-index.TimeEntrySize, 0)
	write := func(f vfs.File) error { return copyInPlace(f, pos, size-pos) }
	if err == nil && (durably || vfs.MayBeStale(f, pos, size-pos)) {
		err = vfs.Rewrite(fsys, path, f, write)
	} else if err == nil {
		err = write(f)
	}
	return errors.Join(err, f.Close())
}

func syncFile(fsys vfs.FS, path string) error {
	f, err := fsys.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

// advanceDurable moves the durable frontier to what is synced in the files of l, unless recovery has left
// something that this does not cover. Flushes call it too, so whichever ends last moves it.
func (l *Log) advanceDurable() {
	if !l.mustCatchUp() {
		l.front.Flushed(l.syncedOffset.Load())
	}
}

// Behind reports whether Recover has left the sync of batches to the next checkpoint, although
// the disk may have space.
func (in inside) Behind() bool { return in.Of.opening.behind }

// Unsettled reports whether Recover has left syncs of files that have all their batches on the
// disk. The first append at DurabilityFsync, a wait for the disk, a checkpoint and Close
// settle the log if the store has not.
func (in inside) Unsettled() bool { return in.Of.postponed.unsettled.Load() }

// Settle makes these syncs. An I/O error disables appends.
func (in inside) Settle(ctx context.Context) error {
	return in.Of.withMaintainLock(ctx, in.Of.runDeferredSyncs)
}

// BeginSettling prepares the log for a vfs.SyncAll of its directory, which it returns. After an
// error, also of that call, use Settle.
func (in inside) BeginSettling(ctx context.Context) (dir string, err error) {
	return in.Of.o.Dir, in.Of.withMaintainLock(ctx, func() error {
		active, err := in.Of.rewriteLength()
		if err == nil && in.Of.postponed.deferredSyncs.timeIndex {
			err = rewriteLastTime(in.Of.o.FS, active, false)
		}
		return err
	})
}

// Settled records that the directory was synced after BeginSettling.
func (in inside) Settled(ctx context.Context) error {
	return in.Of.withMaintainLock(ctx, func() error {
		in.Of.postponed.unsettled.Store(false)
		in.Of.advanceDurable()
		return nil
	})
}

// withMaintainLock calls do with maintainMu held, unless l is closed or has failed: a sync that failed is
// not repeated.
func (l *Log) withMaintainLock(ctx context.Context, do func() error) error {
	if err := wait.Lock(ctx, &l.maintainMu); err != nil {
		return err
	}
	defer l.maintainMu.Unlock()
	if err := l.life.stopped(FrontierDurable); err != nil {
		return err
	}
	return do()
}

// postponed has what recovery left for later, to serve sooner or for lack of space. Until it is
// done, no flush moves the durable frontier. Its fields are written with maintainMu held.
type postponed struct {
	ranges        []byteRange // of whole batches, to be written again
	deferredSyncs deferredSyncs
	unsettled     atomic.Bool // the deferred syncs have not run
}

// byteRange is a range of bytes [from, to) in the segment at base that can be read, but may be
// missing on the disk, because an earlier process may have failed to sync it.
type byteRange struct{ base, from, to int64 }

// mustCatchUp reports whether anything that recovery left is still to be done.
func (l *Log) mustCatchUp() bool { return l.owesRewrite.Load() || l.postponed.unsettled.Load() }

// unsettle records syncs for later.
func (p *postponed) unsettle(d deferredSyncs) {
	p.deferredSyncs = d
	p.unsettled.Store(true)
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

// rewrite writes the batches above the recovery point again in place; see vfs.Rewrite. It omits the
// pieces that Recover has just written.
//
// A file system that copies blocks needs space for that. If there may be none, and at deferData,
// a log at DurabilityOS does it with its next checkpoint. Until then the recovery point stays, and
// the log is as durable as before the crash.
func (p *loader) rewrite(ctx context.Context, r *loghost.Recovery) error {
	l := p.log
	if l.o.host.Clean {
		return nil
	}
	mayWait := l.level() == DurabilityOS && !l.o.host.Journaled
	for i := range p.plan.Walked {
		w := &p.plan.Walked[i]
		if err := ctx.Err(); err != nil {
			return err
		}
		if r.CheckedBytes += w.End.Pos - w.From; p.pace == deferMetadata {
			continue
		}
		from := w.Durable
		if p.pace == deferData || mayWait && l.o.Workers != nil && l.o.Workers.room.IsShort() {
			from = w.End.Pos
		}
		rewrite := func() error { return p.rewriteWalked(w, from) }
		var err error
		if mayWait {
			err = rewrite()
		} else {
			err = l.withReserve(rewrite)
		}
		if mayWait && vfs.IsFull(vfs.SyncCause(err)) { // The range stays above the recovery point.
			from, err = w.End.Pos, p.restoreLength(w)
			p.idle, p.timesEnded = false, false // the length is not synced
		}
		if err != nil {
			return err
		}
		if from > w.Durable || p.pace == deferData {
			p.postpone(byteRange{w.Files.Base, w.Durable, w.End.Pos})
		}
	}
	return nil
}

// renew replaces the segments with batches above the recovery point by copies, if a wrapper of the file system
// allows no other way; see vfs.Renew. Recovery has not opened them for appends yet.
func (p *loader) renew(ctx context.Context) error {
	l := p.log
	for i := range p.plan.Walked {
		w := &p.plan.Walked[i]
		if l.o.host.Clean || w.Durable == w.End.Pos {
			continue
		}
		path := w.Files.Paths[segment.KindLog]
		renewed, err := vfs.Renew(l.o.FS, path)
		if renewed && err == nil { // The kernel may have dropped a stale page before it was copied.
			err = checkFileAgain(ctx, l.o.FS, path, w.Durable, w.End.Pos)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func checkFileAgain(ctx context.Context, fsys vfs.FS, path string, from, to int64) error {
	f, err := fsys.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(checkAgain(ctx, f, from, to), f.Close())
}

// postpone leaves a range to the next checkpoint.
func (p *loader) postpone(s byteRange) {
	l := p.log
	l.postponed.ranges = append(l.postponed.ranges, s)
	l.owesRewrite.Store(true)
	l.recoveryPoint = min(l.recoveryPoint, l.o.host.Points.RecoveryPoint)
	if l.front.LowerDurable(l.recoveryPoint); p.pace == deferData {
		l.syncedOffset.Store(l.recoveryPoint)
	}
}

// rewriteWalked writes the length of a segment again, and its bytes from a position on.
func (p *loader) rewriteWalked(w *logscan.Walked, from int64) error {
	path := w.Files.Paths[segment.KindLog]
	f, err := p.log.o.FS.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	if w.End.Offset >= p.log.o.host.Points.RecoveryPoint {
		err = segment.RewriteLength(f, w.End.Pos)
	}
	if err != nil || p.pace != syncAll { // at the other paces no bytes are written now
		return errors.Join(err, f.Close())
	}
	ranges := p.withoutPieces(byteRange{w.Files.Base, from, w.End.Pos})
	err = vfs.Rewrite(p.log.o.FS, path, f, func(f vfs.File) error {
		for _, s := range ranges {
			if err := copyInPlace(f, s.from, s.to-s.from); err != nil {
				return err
			}
		}
		return nil
	})
	if err == nil && len(ranges) > 0 {
		err = checkAgain(context.Background(), f, from, w.End.Pos)
	}
	return errors.Join(err, f.Close())
}

// noteTail records the batches above the recovery point for RewriteTail.
func (p *loader) noteTail() {
	for i := range p.plan.Walked {
		if w := &p.plan.Walked[i]; w.Durable < w.End.Pos {
			p.log.postponed.ranges = append(p.log.postponed.ranges, byteRange{w.Files.Base, w.Durable, w.End.Pos})
		}
	}
}

// RewriteTail makes the batches above the recovery point durable in a log that was opened with Options.ReadAround. It
// writes the same bytes again, so the content of the files stays as it is. The caller must hold the lock of the directory.
func (in inside) RewriteTail() error {
	source, ranges := &in.Of.gaps.source, in.Of.postponed.ranges
	if len(ranges) == 0 {
		return nil
	}
	for _, s := range ranges {
		err := rewriteAsFound(source.FS, source.Path(s.base, segment.KindLog), s)
		if err != nil && !errors.Is(err, fs.ErrNotExist) { // Such a segment consists of pieces.
			return err
		}
	}
	return source.FS.SyncDir(source.Dir)
}

// rewriteAsFound writes the length of a segment file again, and the part of a range that the file has.
func rewriteAsFound(fsys vfs.FS, path string, s byteRange) error {
	vfs.TakeOldError(fsys, path)
	f, err := fsys.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	size, err := f.Size()
	if err == nil {
		err = segment.RewriteLength(f, size)
	}
	if err == nil {
		err = vfs.Rewrite(fsys, path, f, func(f vfs.File) error { return copyInPlace(f, s.from, min(s.to, size)-s.from) })
	}
	return errors.Join(err, f.Close())
}

// restoreLength truncates a segment to its length if RewriteLength extended it and then failed
// on a full disk. In a log that is closed cleanly the additional byte would be damage.
func (p *loader) restoreLength(w *logscan.Walked) error {
	f, err := p.log.o.FS.OpenFile(w.Files.Paths[segment.KindLog], os.O_RDWR, 0)
	if err != nil {
		return err
	}
	size, err := f.Size()
	if err == nil && size > w.End.Pos && w.End.Offset >= p.log.o.host.Points.RecoveryPoint {
		err = f.Truncate(w.End.Pos)
	}
	return errors.Join(err, f.Close())
}

// withoutPieces returns the parts of a range that Recover has not written from pieces.
func (p *loader) withoutPieces(s byteRange) (parts []byteRange) {
	for _, w := range p.pieces {
		if w.Segment != s.base || w.Pos >= s.to || w.Pos+w.Length <= s.from {
			continue
		}
		if w.Pos > s.from {
			parts = append(parts, byteRange{s.base, s.from, w.Pos})
		}
		s.from = w.Pos + w.Length
	}
	if s.from < s.to {
		parts = append(parts, s)
	}
	return parts
}

// checkAgain checks the batches in the bytes [from, to) once more, because the kernel may have dropped
// pages that it failed to write since Load read them.
func checkAgain(ctx context.Context, f vfs.File, from, to int64) error {
	tail, err := logscan.Batches(f, from, to, true, func(batch.Batch, int64) (bool, error) { return true, ctx.Err() })
	if err == nil && tail.Kind != logscan.TailNone {
		err = fmt.Errorf("%s has changed at byte %d since it was loaded: %w", f.Name(), tail.Pos, tail.Err)
	}
	return err
}

// Number of bytes that are rewritten at once, and between two syncs on a full disk.
const (
	rewriteBytes     = bufpool.BlockBytes
	rewriteBytesFull = 64 << 10
)

// copyInPlace rewrites n bytes in place.
func copyInPlace(f vfs.File, pos, n int64) error {
	buffer := bufpool.GetBlock()
	defer bufpool.PutBlock(buffer)
	for end := pos + n; pos < end; pos += rewriteBytes {
		b := buffer[:min(end-pos, rewriteBytes)]
		if n, err := (rewriting{f}).ReadAt(b, pos); n < len(b) {
			return err
		}
	}
	return nil
}

// rewriting is a file that writes again in place whatever is read of it. On a full file system
// that copies blocks, a sync may free space for the next ones.
type rewriting struct{ vfs.File }

func (f rewriting) ReadAt(b []byte, pos int64) (int, error) {
	n, readErr := f.File.ReadAt(b, pos)
	if readErr != nil && readErr != io.EOF {
		return 0, readErr
	}
	for done, step := 0, n; done < n; done += step {
		step = min(step, n-done)
		_, err := f.WriteAt(b[done:done+step], pos+int64(done))
		if vfs.IsFull(err) {
			step = min(step, rewriteBytesFull)
			if err = f.Datasync(); err == nil {
				_, err = f.WriteAt(b[done:done+step], pos+int64(done))
			}
		}
		if err != nil {
			return 0, err
		}
	}
	return n, readErr
}

// catchUp does what recovery left. The caller must hold maintainMu.
func (l *Log) catchUp(ctx context.Context) error {
	l.maintainMu.AssertHeld()
	p := &l.postponed
	if err := l.runDeferredSyncs(); err != nil || !l.owesRewrite.Load() {
		return err
	}
	for len(p.ranges) > 0 {
		s := p.ranges[0]
		if slices.ContainsFunc(l.view.Load().segments, func(other *segment.Segment) bool { return other.Base == s.base }) {
			if err := l.rewriteByteRange(ctx, s); err != nil && errors.Is(err, ctx.Err()) {
				return ctx.Err()
			} else if err != nil {
				return l.unwritten("write again", vfs.NoSpace(err))
			}
		}
		p.ranges = p.ranges[1:]
	}
	l.owesRewrite.Store(false)
	l.advanceDurable()
	return nil
}

// rewriteByteRange checks a range once more, and writes it again.
func (l *Log) rewriteByteRange(ctx context.Context, s byteRange) error {
	path := l.gaps.source.Path(s.base, segment.KindLog)
	f, err := l.o.FS.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	err = vfs.Rewrite(l.o.FS, path, f, func(f vfs.File) error { return checkAgain(ctx, rewriting{f}, s.from, s.to) })
	return errors.Join(err, f.Close())
}

// catchUpContext locks maintainMu and calls catchUp, if there is something to do. That goes on
// alone if ctx ends.
func (l *Log) catchUpContext(ctx context.Context) error {
	if !l.mustCatchUp() {
		return nil
	}
	return l.finish(ctx, func() error {
		return l.withMaintainLock(ctx, func() error { return l.catchUp(context.WithoutCancel(ctx)) })
	})
}
