package log

import (
	"context"
	"errors"
	"runtime"
	"time"

	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/wal"
)

// flush writes all published records to their files and syncs them. With a journal these
// are only the records that the journal has. It waits for a flush in progress.
func (l *Log) flush() error {
	err := l.flushOnce()
	for l.mayReopen(err) {
		err = l.flushOnce()
	}
	if err != nil {
		return l.reportError(err)
	}
	return nil
}

func (l *Log) flushOnce() error {
	l.flushMu.Lock()
	defer l.unlockFlush()
	return l.flushLocked()
}

// syncIdle implements segment.Environment.SyncLog. A log with disabled appends can close
// its files without loss: missing data is written again when it is opened again.
func (l *Log) syncIdle(wait bool) bool {
	if wait {
		l.flushMu.Lock()
	} else if !l.flushMu.TryLock() {
		return false
	}
	defer l.unlockFlush()
	return l.flushLocked() == nil || l.life.latched() != nil
}

// mayReopen reports whether an operation failed because no descriptor was left, and can
// be repeated because idle files were synced and closed. The caller must not hold a lock
// of a log.
func (l *Log) mayReopen(err error) bool {
	return vfs.IsOutOfFiles(err) && l.o.Files.SyncAndClose(err)
}

// unlockFlush releases flushMu. Goroutines that needed a flush meanwhile could not
// acquire it and are waiting, so unlockFlush wakes one of them.
func (l *Log) unlockFlush() {
	l.flushMu.Unlock()
	l.front.lead()
}

// flushLocked does the same as flush with flushMu held, for the records that are
// published when it starts. Only one sync per file may run at a time, because only one of
// two would get an error. If a sync fails, the log has failed, and the caller must report
// it (refused) after releasing flushMu. After the log is closed it returns ErrClosed,
// because the files are closed with flushMu held.
func (l *Log) flushLocked() error {
	if l.life.is(stageClosed) {
		return ErrClosed
	}
	if err := l.life.latched(); err != nil {
		return err
	}
	if l.front.waitingCount.Load() > 1 {
		runtime.Gosched() // lets the callers that were just woken append again
	}
	l.unflushed.Store(0)
	at := l.flushLimit()
	if l.syncedOffset.Load() >= at.next && !l.unsyncedNames.Load() {
		return nil
	}
	began := time.Now()
	if err := l.syncSegments(at); errors.Is(err, ErrNoSpace) {
		return l.o.Workers.runOut(err) // data in memory waits for space
	} else if vfs.IsOutOfFiles(err) {
		return err // the log does not count any file as synced
	} else if err != nil {
		return l.fail("flush", err)
	}
	// The name of a new segment must be durable before anything in it counts.
	if l.unsyncedNames.Swap(false) {
		if err := l.o.FS.SyncDir(l.o.Dir); vfs.IsOutOfFiles(err) {
			l.unsyncedNames.Store(true)
			return err
		} else if err != nil {
			return l.fail("sync the directory of", err)
		}
	}
	l.pace.Flushed(began)
	l.metrics.flushes.Add(1)
	if at.next > l.syncedOffset.Load() {
		l.syncedOffset.Store(at.next)
	}
	l.advanceDurable()
	return nil
}

// syncSegments syncs the files up to at. Only a log without a journal can have a large backlog, because
// writeBack starts the bytes of the others on their way to the disk.
func (l *Log) syncSegments(at reach) error {
	hurry := func() bool { return l.life.is(stageClosing) || l.flushQueued.Load() || l.front.isFlushAwaited() }
	v := l.view.Load()
	for i := max(v.find(l.syncedOffset.Load()), 0); i < len(v.segments); i++ {
		s := v.segments[i]
		if at.segment < 0 {
			if err := s.SyncAhead(hurry); err != nil {
				return err
			}
		}
		size := s.Size()
		if at.segment >= 0 {
			if s.Base > at.segment {
				break
			}
			if s.Base == at.segment {
				size = at.pos
			}
		}
		if err := s.SyncTo(size); err != nil {
			return err
		}
	}
	return nil
}

// failAndReport disables appends after an error and emits an event. The caller must not hold
// appendMu.
func (l *Log) failAndReport(op string, cause error) error { return l.reportError(l.fail(op, cause)) }

// flushIfDue asks the workers to flush after an append of size bytes whose caller does not
// wait. It does nothing if the level needs no flush, or if the journal flushes.
func (l *Log) flushIfDue(level Durability, size int) {
	if max(level, l.level()) != DurabilityFsync || l.o.Workers == nil || l.journal() != nil {
		return
	}
	if !l.flushQueued.Load() && l.flushQueued.CompareAndSwap(false, true) {
		l.o.Workers.flushDue(l)
	}
	if l.unflushed.Add(int64(size)) >= wal.FlushBytes {
		l.o.Workers.flushNow()
	}
}

// Sync waits until all records that were appended before the call, and not truncated
// meanwhile, are on the disk.
func (l *Log) Sync(ctx context.Context) error {
	if err := l.writable(); err != nil {
		return err
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	for {
		p := l.front.upTo()
		if l.front.durable.Load() >= p.offset && !l.unsyncedNames.Load() {
			return nil
		}
		err := l.waitDurable(ctx, p)
		if !errors.Is(err, ErrTruncated) { // after a truncation there is less to wait for
			return err
		}
	}
}
