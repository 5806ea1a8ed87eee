package log

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"
	"weak"

	"github.com/oncelog/oncelog/internal/basics/work"
	"github.com/oncelog/oncelog/internal/partition/layout"
	"github.com/oncelog/oncelog/internal/partition/logdir"
	"github.com/oncelog/oncelog/internal/partition/loghost"
	"github.com/oncelog/oncelog/internal/partition/logscan"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/vfs"
)

// Open opens the log in a directory, and returns it ready for appends and reads. It creates the directory if its
// parent exists. With the zero Options, each append is on the disk when it returns, and the log deletes nothing by
// itself. Only the directory's owner and group can access a new log. The caller must call Close.
//
// Open locks the directory, and recovers the log if it was not closed. The log stores its log start and its
// recovery point in the directory, so deleted records stay deleted, and damage below the recovery point is reported
// and never cut off. In the background, the log moves the recovery point every 30 seconds or 64 MiB, applies the
// retention of Options.Config, and forgets idle producers. It does not compact.
//
// With Options.ReadOnly, Open takes no lock and changes nothing, so it can read a log that another process writes.
// The returned log has the records that existed when it was opened. Open the log again to see later ones. If the
// writer removes records meanwhile, a read of them can return fs.ErrNotExist. If the writer reuses their offsets
// after Rewind or Reset, a read can also return the new records, or report damage that is gone when the log is opened
// again.
//
// A store that is running or has crashed may have its newest records only in its journal, and this log then lacks
// them. To read those too, open the whole store with oncelog.Options.ReadOnly.
//
// Open returns ErrLocked if another writer has locked the directory, or if the directory is a partition of a store
// that is running. It also refuses a partition of a store that was not closed, because the store's journal may have
// its last records. It returns a *CorruptionError for damage, which PlanRepair can repair, and ErrInvalidOptions for
// an invalid option.
func Open(dir string, o Options) (*Log, error) {
	l, err := open(dir, o)
	if err != nil {
		return nil, fmt.Errorf("open log %s: %w", dir, err)
	}
	return l, nil
}

func open(dir string, o Options) (*Log, error) {
	if err := o.validateForOpen(dir); err != nil {
		return nil, err
	}
	if err := o.Config.checkUnits(); err != nil {
		return nil, err
	}
	o, err := o.withDir(dir)
	if err != nil {
		return nil, err
	}
	if o.ReadOnly {
		return load(o)
	}
	if err := o.makeDir(); err != nil {
		return nil, err
	}
	if _, total := vfs.Space(o.FS, o.Dir); total > 0 {
		o.diskShare = max(total/segmentsPerDiskMin, diskShareMin)
	}
	lock, err := o.lockDir()
	if err != nil {
		return nil, err
	}
	if err := vfs.CloseNew(o.FS, o.Dir, layout.LogLock, isLogFile); err != nil {
		return nil, errors.Join(err, lock.Release())
	}
	hasOwnWorkers := o.Workers == nil
	if hasOwnWorkers {
		o.Workers = startWorkers(1, 1)
	}
	background, cancel := context.WithCancel(context.Background())
	alone := standalone{lock: lock}
	// The goroutines are not waited for, because Options.Events may close the log on one of them. Each of them
	// finds the log closed before it would change a file.
	alone.stop = func() {
		cancel()
		if hasOwnWorkers {
			o.Workers.stop()
		}
	}
	l, err := load(o)
	if err != nil {
		return nil, errors.Join(err, alone.release())
	}
	l.alone.stop = alone.stop
	l.holdLock(lock)
	if _, err := l.recover(context.Background()); err != nil {
		return nil, errors.Join(err, l.Abandon())
	}
	if !o.Workers.isManual() {
		l.alone.upkeep = newUpkeep(l)
		go l.alone.upkeep.run(background)
	}
	return l, nil
}

// withDir returns the options for a log that Open opens in dir.
func (o Options) withDir(dir string) (Options, error) {
	if o.FS == nil {
		absolute, err := filepath.Abs(dir) // The process may change its working directory later.
		if err != nil {
			return o, fmt.Errorf("find the working directory: %w; open an absolute path", err)
		}
		o.FS = vfs.Machine()
		dir = absolute
	}
	o.Dir = filepath.Clean(dir)
	o.isFromOpen = true
	if named, err := topic.ParseDir(filepath.Base(o.Dir)); err == nil && o.Partition.Topic == "" {
		o.Partition = named
	}
	if o.host.Files == nil {
		o.host.Files = segment.NewFiles(openSealedMax, openActiveMax).WithWindows(segment.WindowLimits{
			Count: openWindowsMax, Stride: segment.WindowStride, ReadMin: segment.WindowReadMin})
	}
	_, err := o.FS.Stat(filepath.Join(o.Dir, logdir.ManifestName))
	if err == nil {
		return o, errors.New("it is the data directory of a store: open it with package oncelog, or name one of its partitions")
	}
	return o, nil
}

// Limits on what a log from Open keeps open. They are small, because a program may open many logs.
const (
	openSealedMax  = 16
	openActiveMax  = 2 * sealingMax
	openWindowsMax = 16
)

// Deletion frees only whole segments. If one segment filled the disk, a log that keeps its last records could never
// free any space. These constants limit the share of its file system that one segment takes.
const (
	segmentsPerDiskMin = 8
	diskShareMin       = 1 << 20
)

// isLogFile reports whether an entry of a directory shows that a log is there.
func isLogFile(e fs.DirEntry) bool {
	_, isSegment := segment.ParseName(e.Name())
	return isSegment || layout.Partition.Has(e.Name())
}

// makeDir creates the directory if it is missing, and makes its name durable. An earlier call may have ended
// between these two steps, so it syncs the name until the log has stored its points.
func (o *Options) makeDir() error {
	info, err := o.FS.Stat(o.Dir)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		if err := o.checkParent(); err != nil { // A store would take the new directory for a partition.
			return err
		}
		err = vfs.MkdirClosed(o.FS, o.Dir)
		if errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("%w: make its parent directory first", err)
		}
		if err != nil && !errors.Is(err, fs.ErrExist) {
			return err
		}
	case err != nil:
		return err
	case !info.IsDir():
		return errors.New("it is a file: name a directory, or move the file away")
	}
	if _, err := o.FS.Stat(filepath.Join(o.Dir, logdir.PointsName)); err == nil {
		return nil
	}
	err = o.FS.SyncDir(filepath.Dir(o.Dir))
	if errors.Is(err, fs.ErrPermission) { // Then this user has not created the directory.
		return nil
	}
	return err
}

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

// upkeep does the periodic work of a log from Open, which a store does for its partitions. It has a goroutine.
type upkeep struct {
	log *Log
	// isOverdue is set if earlier runs have left records, and this one has not applied retention yet.
	isOverdue atomic.Bool

	// The time and Log.appendedBytes at the start of the last round. Only the goroutine uses them.
	lastRound time.Time
	lastBytes int64
}

// The limits of upkeep are the defaults of a store.
const (
	upkeepInterval = 30 * time.Second
	upkeepBytes    = 64 << 20

	// The loop looks more often while there are appends, because a fast writer soon reaches upkeepBytes.
	upkeepTickBusy = 100 * time.Millisecond
	upkeepTickIdle = time.Second
)

func newUpkeep(l *Log) *upkeep {
	u := &upkeep{log: l, lastRound: time.Now()}
	u.isOverdue.Store(l.front.LogEnd() > 0)
	return u
}

// run works until ctx ends, which it does when the log is closed.
func (u *upkeep) run(ctx context.Context) {
	l := u.log
	l.ExpireProducers() // They may have been idle in earlier runs, and this one may end before its first round.
	timer := time.NewTimer(upkeepTickIdle)
	defer timer.Stop()
	for seen := int64(0); ; {
		select {
		case <-timer.C:
		case <-ctx.Done():
			return
		}
		l.o.host.Clock.Look()
		appended := l.appendedBytes()
		if appended-u.lastBytes >= upkeepBytes || time.Since(u.lastRound) >= upkeepInterval {
			u.lastRound = time.Now()
			u.lastBytes = appended
			u.round(ctx)
		}
		l.o.host.Files.SyncAndClose(nil)
		l.o.host.Files.CloseIdle(time.Now().UnixMilli())
		if appended == seen {
			timer.Reset(upkeepTickIdle)
		} else {
			timer.Reset(upkeepTickBusy)
		}
		seen = appended
	}
}

// round makes a checkpoint, applies retention, and forgets idle producers. The next round repeats what has failed.
func (u *upkeep) round(ctx context.Context) {
	l := u.log
	if l.writable() != nil {
		return
	}
	u.report(ctx, "checkpoint", l.checkpointTo(ctx, func(Points) {}))
	u.retain(ctx)
	l.ExpireProducers()
}

func (u *upkeep) retain(ctx context.Context) {
	_, err := u.log.Retain(ctx)
	u.report(ctx, "retention", err)
	u.isOverdue.Store(false)
}

// finish applies retention before Close, if the run has appended records and was too short for a round. u may be nil.
func (u *upkeep) finish(ctx context.Context) {
	if u == nil || !u.log.metrics.hasNewRecords.Load() || !u.isOverdue.Swap(false) {
		return
	}
	retain := func(ctx context.Context) bool {
		if ctx.Err() != nil {
			return !inside{u.log}.HasRetention()
		}
		u.retain(ctx)
		return ctx.Err() == nil
	}
	left, why := work.Finish(ctx, false, work.Step{Name: "retention", Do: retain})
	for _, name := range left {
		u.log.reportMaintenance(name, why)
	}
}

// report emits an event for an error, unless the log is being closed or has reported its failure already.
func (u *upkeep) report(ctx context.Context, what string, err error) {
	if err == nil || ctx.Err() != nil || errors.Is(err, ErrClosed) || errors.Is(err, ErrLatched) {
		return
	}
	u.log.reportMaintenance(what, err)
}

// reportMaintenance emits the event for an error that no caller receives.
func (l *Log) reportMaintenance(what string, err error) { l.event(maintenanceEvent(what, err)) }

func maintenanceEvent(what string, err error) Event {
	return Event{Kind: EventKind(storage.EventMaintenanceFailed), File: what, Err: err}
}
