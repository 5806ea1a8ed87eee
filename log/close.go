package log

import (
	"context"
	"errors"
	"fmt"
	"syscall"

	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/vfs"
)

// Close makes all appends durable, writes the indexes, the producer snapshot, the leader epochs and the offsets of
// Points, such as the recovery point, and unlocks the directory. It returns these offsets, but the caller need not
// keep them. Waiting calls, and a second Close, get ErrClosed.
//
// If a log from Open has not applied retention yet, Close applies it, so that retention also works in a program that
// runs only briefly. Close does this only if the log already had records at Open, and more were appended since. This
// step takes at most five seconds, and at most half of the time that ctx has left.
//
// Close keeps working for up to half a second even if ctx has ended, so you can pass the canceled context that has
// stopped your program.
//
// On a full disk, Close leaves out the files that do not fit, and the next recovery rebuilds them. Close does not
// return an error for this.
//
// If an I/O error has disabled appends, Close only closes the files, and returns that error.
func (l *Log) Close(ctx context.Context) (Points, error) {
	closing, cancel := wait.WithGrace(ctx)
	defer cancel()
	return finished(closing, l, func() (Points, error) {
		l.alone.upkeep.finish(ctx)
		return l.shut(closing)
	})
}

// Abandon closes the files without writing anything, and unlocks the directory. Use it after an I/O error, or
// before you remove the directory. Waiting calls get ErrClosed.
func (l *Log) Abandon() error {
	l.maintainMu.Lock()
	defer l.maintainMu.Unlock()
	l.advance.end()
	l.flushMu.Lock()
	defer l.flushMu.Unlock()
	l.appendMu.Lock()
	already := l.life.enter(stageClosed)
	l.table.SetLimit(nil)
	l.appendMu.CloseLocked()
	l.appendMu.Unlock()
	l.front.WakeAll()
	if already {
		return nil
	}
	l.leaveJournal()
	return l.closeFiles(nil)
}

// Stop is Close for a store that can do without a clean stop. It reports whether derived files were left out.
func (in inside) Stop(ctx context.Context) (p Points, lacksFiles bool, err error) {
	p, err = in.Of.shut(ctx)
	if err == errFilesLeftOut {
		return p, true, nil
	}
	return p, false, err
}

// errFilesLeftOut is the result of a Close that had no space for some derived files. The log's points are valid, but
// the stop does not count as clean.
var errFilesLeftOut = fmt.Errorf("all records are stored, but the log is not closed cleanly, because its indexes or its "+
	"producer snapshot do not fit: %w", vfs.NoSpace(syscall.ENOSPC))

// shut does the work of Close.
func (l *Log) shut(ctx context.Context) (Points, error) {
	err := l.stopAppends(ctx)
	l.maintainMu.Lock()
	defer l.maintainMu.Unlock()
	if l.life.is(stageClosed) {
		return l.points(), ErrClosed
	}
	l.advance.end()
	if err == nil && l.life.is(stageOpened) {
		err = l.closeAndRecord()
	}
	l.leaveJournal()
	l.flushMu.Lock()
	defer l.flushMu.Unlock()
	l.appendMu.Lock()
	l.life.enter(stageClosed)
	l.table.SetLimit(nil)
	l.appendMu.CloseLocked()
	l.appendMu.Unlock()
	l.front.WakeAll()
	if closeErr := l.closeFiles(nil); closeErr != nil {
		err = errors.Join(err, closeErr)
	}
	return l.points(), err
}

// closeAndRecord closes the files cleanly, and stores the points of a log that keeps them itself.
func (l *Log) closeAndRecord() error {
	err := l.closeCleanly()
	isDurable := l.syncedOffset.Load() >= l.front.LogEnd() && !l.mustCatchUp()
	if l.alone.points != nil && isDurable && errors.Is(err, ErrNoSpace) && isTemporary(err) {
		return l.alone.recordClose(l.points(), false) // The next recovery does the rest.
	}
	if err == nil {
		err = l.alone.recordClose(l.points(), true)
	}
	if err == nil {
		l.saveIdleTimesAtClose()
	}
	return err
}

// refuseAppends makes new appends fail with ErrClosed. If ctx ends before all earlier
// appends are published, it returns the error of ctx.
func (l *Log) refuseAppends(ctx context.Context) error {
	err := l.appendMu.LockWhenFree(ctx)
	l.life.enter(stageClosing)
	if err == nil {
		l.appendMu.Unlock()
	}
	return err
}

// stopAppends refuses new appends and waits until the journal holds the earlier ones.
func (l *Log) stopAppends(ctx context.Context) error {
	if !l.life.is(stageOpened) || l.life.is(stageClosed) {
		return nil
	}
	if err := l.refuseAppends(ctx); err != nil {
		return err
	}
	if j := l.journal(); j != nil && l.life.latched() == nil {
		return l.flushJournal(ctx, j)
	}
	return nil
}

// closeCleanly makes all batches durable, and writes what the next Load needs to begin at the log end as far as
// there is space. An untouched log has it already.
func (l *Log) closeCleanly() error {
	if err := l.life.latched(); err != nil {
		return err
	}
	if err := l.checkDir(); err != nil {
		return err
	}
	if err := l.writeScheduledIndexes(); err != nil {
		return err
	}
	if l.isUntouched() {
		if l.opening.unindexed {
			_ = l.active.CreateIndexes() // nothing is lost without them, so they are not synced either
		}
		return l.runDeferredSyncs()
	}
	if err := segment.RemovePrepared(l.env); err != nil { // first, because it may free the space that the rest needs
		return err
	}
	if err := l.o.Workers.withReserve(l.writeBatches); err != nil {
		return err
	}
	if err := l.removal.finish(); err != nil {
		return err
	}
	end := l.front.LogEnd()
	if err := l.active.EndTimes(); err != nil {
		return err
	}
	if err := l.trimActive(); err != nil {
		return l.unwritten("trim", err)
	}
	wroteAll, err := l.writeClosingFiles(end)
	if err != nil {
		return err
	}
	if err := l.o.FS.SyncDir(l.o.Dir); err != nil {
		return err
	}
	l.assertSynced(end)
	l.recoveryPoint = end
	if !wroteAll {
		return errFilesLeftOut
	}
	return nil
}

// writeBatches makes all batches of a closing log durable in their segments.
func (l *Log) writeBatches() error {
	if err := l.sealAll(); err != nil {
		return err
	}
	if err := l.catchUp(context.Background()); err != nil {
		return err
	}
	return l.flush()
}

// writeClosingFiles writes the derived files of a closing log, and reports whether there was space for all of them.
func (l *Log) writeClosingFiles(end int64) (wroteAll bool, err error) {
	hasEpochs, err := l.writeEpochs() // It comes first, because only it may not be able to wait.
	if err != nil {
		return false, err
	}
	repaired, err := l.repairIndexes()
	if err != nil {
		return false, err
	}
	wroteAll, err = l.writeAllIndexes(l.active)
	if wroteAll { // Recovery believes the indexes up to a snapshot.
		wroteAll, err = l.writeDerived(func() error { return l.storeClosingSnapshot(end) })
	}
	return repaired && wroteAll && hasEpochs, err
}

// storeClosingSnapshot writes the producer state at the log end. As in Kafka, a log that never had a record gets no
// snapshot.
func (l *Log) storeClosingSnapshot(end int64) error {
	l.appendMu.Lock() // callers may read producers or metrics meanwhile
	var snapshot []byte
	if end > 0 || l.table.Len() > 0 {
		snapshot = l.table.AppendSnapshot(nil)
	}
	l.appendMu.Unlock()
	if snapshot == nil {
		return nil
	}
	return l.storeSnapshot(snapshot, end)
}

// leaveJournal removes the log from the journal and drops its queued appends.
func (l *Log) leaveJournal() {
	l.writer.Load().Leave()
	l.throttle().Forget(throttled{l})
	if l.o.Workers != nil {
		l.o.Workers.setHolder(l, false)
	}
}

// closeFiles closes the segments of a closed log, and then unlocks its directory. It adds its errors to err.
func (l *Log) closeFiles(err error) error {
	err = joinClose(err, l.view.Load())
	if unlocking := l.alone.release(); unlocking != nil {
		return errors.Join(err, unlocking)
	}
	return err
}

// joinClose retires the segments of v and joins their errors to err.
func joinClose(err error, v *view) error {
	if v == nil {
		return err
	}
	for _, s := range v.segments {
		err = errors.Join(err, s.Retire())
	}
	return err
}
