package log

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"weak"

	"github.com/oncelog/oncelog/internal/partition/logdir"
	"github.com/oncelog/oncelog/internal/partition/loghost"
	"github.com/oncelog/oncelog/internal/partition/logscan"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/vfs"
)

// standalone does for a log without a store what the store would do: it keeps other writers out of the directory,
// and stores the points. Package logdir has the files for both. The log's maintainMu guards it.
//
//	                              lock   points
//	Open                          yes    in the directory
//	Load and Recover              yes    in the directory
//	the same, with a host's Points,
//	Clean or Checkpoints          yes    kept by the host
//	a store                       no     kept by the store
type standalone struct {
	lock         *logdir.Lock       // nil unless the directory is locked
	points       *logdir.PointsFile // nil if the caller keeps the points
	isReplicated bool               // Options.Replicated
	stop         func()             // ends the goroutines that Open has started; may be nil
	upkeep       *upkeep            // nil unless Open has started it; it needs no mutex

	taken *logdir.Lock // lock, also after its release; it is set before the log is opened, and needs no mutex

	spare atomic.Pointer[logdir.Spare] // set by recovery; nil unless the log reserves space itself
}

// Record implements loghost.Checkpoints.
func (s *standalone) Record(_ context.Context, _ TopicPartition, p Points) error {
	return s.write(p, false)
}

func (s *standalone) write(p Points, closed bool) error {
	return s.points.Write(logdir.Points{LogStart: p.LogStart, RecoveryPoint: p.RecoveryPoint, HighWatermark: p.HighWatermark,
		Replicated: s.isReplicated, Closed: closed})
}

// recordClose stores the points of a closed log, unless the caller keeps them.
func (s *standalone) recordClose(p Points, isClean bool) error {
	if s.points == nil {
		return nil
	}
	err := s.write(p, isClean)
	if err != nil && !vfs.IsFull(err) { // On a full disk the earlier points stay, and they are still true.
		return fmt.Errorf("record the points: %w", err)
	}
	return nil
}

// release ends the goroutines and unlocks the directory. The log must not change its files afterwards.
func (s *standalone) release() error {
	if s.stop != nil {
		s.stop()
	}
	s.spare.Load().Close()
	lock := s.lock
	if lock == nil {
		return nil
	}
	s.lock = nil
	lockHolders.Delete(weak.Make(lock))
	return lock.Release()
}

// checkpoints returns what makes the points of the log durable, or nil if that is left to the caller.
func (l *Log) checkpoints() loghost.Checkpoints {
	if l.alone.points != nil {
		return &l.alone
	}
	return l.o.host.Checkpoints
}

// isInStore reports whether a store describes the log, and has therefore locked the directory around it.
func (o *Options) isInStore() bool {
	return o.host.Gaps != nil || o.isCopy
}

// keepsPoints reports whether the caller keeps the points of the log.
func (o *Options) keepsPoints() bool {
	hasJournal := o.host.Backing != nil || o.host.Journaled || len(o.host.Pieces) > 0 || len(o.host.References) > 0
	return o.isInStore() || hasJournal || o.host.Checkpoints != nil || o.host.Clean || o.host.Points != Points{}
}

// storedSource returns what the options and the stored points say about the files of the log. The file of those
// points is nil if the caller keeps the points and the directory has no such file.
func (o *Options) storedSource() (logscan.Source, *logdir.PointsFile, error) {
	s := o.source()
	if o.Dir == "" && o.FS == nil {
		return s, nil, fmt.Errorf("%w: Options.Dir is empty", ErrInvalidOptions)
	}
	read := s.UseOwnPoints
	if o.keepsPoints() {
		read = s.AddOwnPoints
	}
	file, err := read()
	return s, file, err
}

// lockDir locks the directory of a log, and makes sure that no store uses it.
func (o *Options) lockDir() (*logdir.Lock, error) {
	lock, err := logdir.TakeLock(o.FS, o.Dir)
	if errors.Is(err, ErrLocked) {
		unlockFailed(o.Dir)
		lock, err = logdir.TakeLock(o.FS, o.Dir)
	}
	if err != nil {
		return nil, err
	}
	if err := o.checkParent(); err != nil {
		return nil, errors.Join(err, lock.Release())
	}
	return lock, nil
}

// checkParent returns an error if the directory is a partition of a store, and must be left to that store.
func (o *Options) checkParent() error {
	parent, err := logdir.FindParent(o.FS, o.Dir)
	switch {
	case parent == nil:
		return err
	case !o.keepsPoints():
		if err := parent.CheckStopped(); err != nil {
			return err
		}
		return parent.CheckComplete()
	case parent.IsStore:
		return parent.CheckStopped()
	}
	return nil // The host manages a directory in Kafka's format, and may hold its lock.
}

// checkDir disables appends if the log has lost its directory. Files are created, replaced and removed by their
// paths, so every operation that does so calls it first. The caller must not hold appendMu.
func (l *Log) checkDir() error {
	err := l.alone.taken.Check()
	if err == nil {
		return nil
	}
	if l.life.is(stageClosed) { // The log has given up its lock.
		return ErrClosed
	}
	return l.unwritten("write to", vfs.NoSpace(err))
}

// lockHolders has the logs of this process that have locked their directories. A program may go on reading a log
// that has failed while it opens the directory again, so the new log takes the lock from the failed one.
//
// The lock is not released at the failure itself, because a write to a failing disk may still be running then. The
// pointers are weak, so that the files of a log that was never closed are still closed when it is collected.
var lockHolders sync.Map // from weak.Pointer[logdir.Lock] to weak.Pointer[Log]

// holdLock gives l the lock on its directory.
func (l *Log) holdLock(lock *logdir.Lock) {
	l.alone.lock = lock
	l.alone.taken = lock
	lockHolders.Store(weak.Make(lock), weak.Make(l))
}

// unlockFailed releases the lock that a failed log of this process has on a directory.
func unlockFailed(dir string) {
	for key, holder := range lockHolders.Range {
		switch l := holder.(weak.Pointer[Log]).Value(); {
		case l == nil:
			lockHolders.Delete(key)
		case l.life.latched() != nil && filepath.Clean(l.o.Dir) == filepath.Clean(dir):
			_ = l.unlockAfterFailure() // If the lock is still held, the caller's next attempt reports that.
		}
	}
}

// unlockAfterFailure waits for the operations that began before the failure, and then unlocks the directory.
func (l *Log) unlockAfterFailure() error {
	l.maintainMu.Lock()
	defer l.maintainMu.Unlock()
	l.advance.end()
	l.flushMu.Lock()
	defer l.flushMu.Unlock()
	l.appendMu.LockAfterBriefIO()
	l.appendMu.Unlock()
	for _, s := range l.view.Load().segments {
		s.EndGrowth()
	}
	return l.alone.release()
}

// errChanged is the error of a repair whose plan is outdated.
var errChanged = fmt.Errorf("%w: another writer has changed the log since it was read; plan its repair again", ErrLocked)

// checkAsPlanned returns errChanged unless the log has these points, and fsys shows these segments.
func (o *Options) checkAsPlanned(fsys vfs.FS, points Points, planned *segment.Listing) error {
	source, _, err := o.storedSource()
	if err != nil {
		return err
	}
	now, err := segment.List(fsys, o.Dir)
	if err != nil {
		return err
	}
	isSame := func(a, b segment.SegmentFiles) bool { return a.Base == b.Base && a.Size == b.Size }
	if source.Points != points || !slices.EqualFunc(now.Segments, planned.Segments, isSame) {
		return errChanged
	}
	return nil
}

// lockDir locks the directory before the first change, unless Open or a store has done that. Nothing else may have
// written the log since Load.
func (p *loader) lockDir() error {
	if p.log.alone.lock != nil || p.given.isInStore() {
		return nil
	}
	lock, err := p.given.lockDir()
	if err == nil {
		p.log.holdLock(lock)
	}
	return err
}

// isAsClosed reports whether the stored points show that the log was closed, and nothing was added since.
func (p *loader) isAsClosed() bool {
	file := p.pointsFile
	return file != nil && file.Points.Closed && file.Points.RecoveryPoint == p.plan.Offset && len(p.plan.Cuts) == 0
}

// checkCommitted returns an error if Open would commit records of a replicated log because Options.Replicated was
// forgotten.
func (p *loader) checkCommitted() error {
	if !p.given.isFromOpen || p.given.Replicated || !p.pointsFile.Points.Replicated {
		return nil
	}
	committed := max(p.source.Points.HighWatermark, p.plan.Start)
	if committed >= p.plan.Offset {
		return nil
	}
	return fmt.Errorf("%w: the log is replicated, and its offsets from %d on may not be committed; set Options.Replicated, "+
		"and to end the replication, advance the high watermark to the log end before Close", ErrInvalidOptions, committed)
}

// leavesToCheckpoint reports whether recovery goes on after an error in replacing the file of leader epochs. A store
// keeps a reserve for that, but a log on its own must open on a full disk, so that records can be deleted. The
// recovery point then stays, and the next checkpoint writes the file.
func (p *loader) leavesToCheckpoint(err error) bool {
	l := p.log
	if !vfs.IsFull(err) || p.given.isInStore() || l.o.host.Backing != nil {
		return false
	}
	l.recoveryPoint = min(l.recoveryPoint, l.o.host.Points.RecoveryPoint)
	return true
}

// syncStart makes the stored log start durable, because recovery drops the leader epochs below it. After a kill, that
// start may be only in the page cache. A store syncs its own files for this.
func (p *loader) syncStart() error {
	file := p.pointsFile
	if file == nil || file.Points.LogStart == 0 || p.isAsClosed() {
		return nil
	}
	err := file.Write(file.Points)
	if err == nil {
		err = p.source.FS.SyncDir(p.log.o.Dir) // The killed process may have replaced the file.
	}
	if vfs.IsFull(err) { // The log must open on a full disk.
		return nil
	}
	return err
}

// storePoints is the last step of a recovery. It marks the stored points as those of an open log, or retires them
// if the caller keeps the points from now on.
func (p *loader) storePoints(ctx context.Context) error {
	l, file := p.log, p.pointsFile
	switch {
	case file == nil:
		return nil
	case !p.given.keepsPoints():
		l.alone.points = file
		l.alone.isReplicated = l.o.Replicated
		points := l.points()
		points.RecoveryPoint = l.recoveryPoint // Recovery has synced the log up to there.
		err := l.record(ctx, points)
		if errors.Is(err, ErrNoSpace) { // The log must open on a full disk. The next checkpoint tries again.
			return nil
		}
		return err
	case file.Points.LogStart <= p.given.host.Points.LogStart:
		return file.Remove()
	}
	// The file has the only record of the log start. The next recovery removes it if the caller has that start by then.
	return vfs.NoSpace(file.Write(logdir.Points{LogStart: file.Points.LogStart, Closed: true}))
}

// A log that stores its own points also reserves space for a full disk; see logdir.Spare.
// Recovery gets all of that space, and a pass that raises the log start gets it when a step finds no other.

// openSpare is the first step of a recovery. If the caller keeps the points from now on, it frees the space for good.
func (p *loader) openSpare() error {
	l := p.log
	switch {
	case p.pointsFile == nil:
		return nil
	case p.given.keepsPoints():
		return logdir.RemoveSpare(p.source.FS, l.o.Dir)
	}
	spare, err := logdir.OpenSpare(l.alone.lock)
	l.alone.spare.Store(spare)
	return err
}

// withReserve runs a step that is needed to free space. After ErrNoSpace it repeats the step with the space that the
// store or the log itself has reserved. The caller must call regainSpare after its last step.
func (l *Log) withReserve(do func() error) error {
	return l.withSpare(func() error { return l.o.Workers.withReserve(do) })
}

// withSpare is withReserve with only the space of removed segments and the log's own.
func (l *Log) withSpare(do func() error) error {
	for tries := 1; ; tries++ {
		err := do()
		if !vfs.IsFull(err) || tries == reserveTries {
			return err
		}
		if l.o.Workers.freeRemoved() {
			continue
		}
		released, releaseErr := l.alone.spare.Load().Release()
		if releaseErr != nil {
			return errors.Join(err, releaseErr)
		}
		if !released {
			return err
		}
	}
}

// regainSpare reserves the log's own space again. Whatever it does not get, the next pass of retention tries again.
func (l *Log) regainSpare() {
	if err := l.alone.spare.Load().Regain(); err != nil {
		l.reportMaintenance(logdir.SpareName, err)
	}
}
