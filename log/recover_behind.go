package log

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"slices"
	"time"

	"github.com/oncelog/oncelog/index"
	"github.com/oncelog/oncelog/internal/basics/wait"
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
