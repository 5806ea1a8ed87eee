package catalog

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
)

// closeGrace is how long Close waits after the end of its context: enough to close the files
// of logs that are left as after a crash.
const closeGrace = 200 * time.Millisecond

// Close closes every log and leaves a directory that opens without recovery, here and in
// Kafka, unless the disk is full. If ctx ends first, the remaining logs are left as after a crash, and Close returns
// the error of ctx. If a call of the file system or a change of topics hangs, Close returns
// without waiting for it; the directory stays locked and its files open until that call ends
// and the rest is done. A second Close waits for the first one, until its own ctx ends, and
// does nothing else.
func (c *Catalog) Close(ctx context.Context) error {
	c.mu.Lock()
	again := c.closed.Swap(true)
	c.mu.Unlock()
	if c.o.Manual { // on this goroutine, so that simulations are deterministic
		if again {
			return nil
		}
		return c.shutdown.run(ctx)
	}
	if !again {
		go func() { // ends after the last call of the file system
			c.shutdown.err = c.shutdown.run(ctx)
			close(c.shutdown.ended)
		}()
	}
	if !c.shutdown.await(ctx) {
		return fmt.Errorf("close data directory %s: %w: a call of the file system is still under way, and the directory locked until it ends", c.dir, ctx.Err())
	}
	if again {
		return nil
	}
	return c.shutdown.err
}

// shutdown is the work of the first Close, and its result.
type shutdown struct {
	c     *Catalog
	ended chan struct{} // closed when run has returned, unless Options.Manual is set
	err   error         // the result of run; set before ended is closed

	lackingFiles atomic.Int64 // logs that had no space for their derived files
	ownProducers ownProducers
}

// await waits until run has ended. It returns false if ctx ended more than closeGrace
// before.
func (s *shutdown) await(ctx context.Context) bool {
	select {
	case <-s.ended:
		return true
	case <-ctx.Done():
	}
	grace := time.NewTimer(closeGrace)
	defer grace.Stop()
	select {
	case <-s.ended:
		return true
	case <-grace.C:
		return false
	}
}

// run does the work of the first Close.
//
// It omits the clean-shutdown marker if a partition is damaged, has failed or did not close in time, if
// the disk has no space for derived files, if the directory of a deleted topic could not be moved, or if the manifest
// is in doubt.
func (s *shutdown) run(ctx context.Context) error {
	c := s.c
	s.stopAppends(c.all())
	c.changeMu.Lock()
	defer c.changeMu.Unlock()
	c.stop()
	c.loop.Wait()
	c.tasks.all().Stop() // A caller of Work may be running one.
	c.cleaner.Wait()
	parked := c.reserve.park()
	nearlyFull := c.reserve.isNearlyFull(c.o.JournalBytes) // It is measured before the journal's space becomes free.
	doubt := s.endChanges(ctx)
	list := c.all()
	settled := c.member.drained(ctx, s.flushJournal(ctx, list))
	for _, p := range c.leaving { // Their deletion is still in doubt.
		_ = p.log.Abandon() // What it has in memory stays, as after a crash.
	}
	if c.workers != nil {
		c.workers.Close()
	}
	s.shedProducers(list)
	c.settleTogether(ctx, list)
	err := inParallel(len(list), c.o.Parallelism, func(i int) error { return s.closeLog(ctx, list[i]) })
	if c.o.ReadOnly {
		return err
	}
	err = errors.Join(err, parked, settled, doubt)
	c.member.closed(err)
	lacksFiles := s.reportLackingFiles()
	whole := err == nil && !lacksFiles && !c.member.isBroken() && !c.unseen && !deletionInPlace(c.fs, c.dir, c.manifest) &&
		!slices.ContainsFunc(list, func(p *partition) bool { return p.err != nil && !p.missing })
	if e := c.checkpoints.Write(context.WithoutCancel(ctx), true); e != nil {
		err = errors.Join(err, fmt.Errorf("write the checkpoints of %s: %w", c.dir, e))
	}
	err = errors.Join(err, c.forgetServed(c.manifest))
	c.clock.close()
	if c.backing != nil {
		err = errors.Join(err, c.backing.end(err == nil && !lacksFiles))
	}
	if whole && err == nil {
		err = wal.RemoveRescue(c.fs, c.dir)
	}
	keepsReserve := nearlyFull || lacksFiles || vfs.IsFull(err)
	if !keepsReserve {
		err = errors.Join(err, c.reserve.close())
	}
	if whole && err == nil && !c.member.isReplaying() {
		if e := s.markClean(); e != nil {
			err = fmt.Errorf("write the clean mark of %s: %w", c.dir, e)
		}
	}
	if keepsReserve {
		c.reserve.keep()
	}
	return errors.Join(err, c.lock.Release())
}

// reportLackingFiles reports whether a closed log has had no space for its derived files, and emits an event if so.
// The journal and the mapped file then stay, so that their space is still there when the store starts again.
func (s *shutdown) reportLackingFiles() bool {
	n := int(s.lackingFiles.Load())
	if n > 0 {
		s.c.event(Event{Kind: storage.EventNoSpace, Count: n, Err: fmt.Errorf("%w for the indexes or snapshots of %d partitions; "+
			"their records are stored, and the next start takes longer", log.ErrNoSpace, n)})
	}
	return n > 0
}

// endChanges resolves changes that are in doubt and tries pending deletions again. It returns
// an error if a change stays in doubt.
func (s *shutdown) endChanges(ctx context.Context) error {
	c := s.c
	if c.o.ReadOnly {
		return nil
	}
	if err := c.resolveDoubt(); err != nil {
		return err
	}
	if ctx.Err() == nil {
		_ = c.finishDeletions("") // reports errors as events
	}
	return nil
}

// stopAppends makes all later appends fail, and waits for those that have begun.
func (s *shutdown) stopAppends(list []*partition) {
	_ = inParallel(len(list), s.c.o.Parallelism, func(i int) error {
		if list[i].log != nil {
			owner.Inside(list[i].log).StopAppends()
		}
		return nil
	})
}

// flushJournal stops appends and flushes the journal, or closes the journal if that fails. A log that is
// closed drops its queued appends, so a later flush would store those of the other logs without them.
func (s *shutdown) flushJournal(ctx context.Context, list []*partition) error {
	c := s.c
	j := c.journal()
	if j == nil {
		return nil
	}
	s.stopAppends(list) // also of partitions created since
	err := c.space.drain(ctx, j)
	// The logs are closed next and make no checkpoints any more.
	c.space.drained.Store(true)
	if err != nil {
		return errors.Join(err, j.Close())
	}
	return nil
}

// closeLog closes one log and records its points.
func (s *shutdown) closeLog(ctx context.Context, p *partition) error {
	c := s.c
	if p.log == nil || c.o.ReadOnly || c.member.isBroken() {
		return p.abandon()
	}
	if err := ctx.Err(); err != nil {
		return errors.Join(fmt.Errorf("close %s: %w", p.Partition, err), p.log.Abandon())
	}
	points, lacksFiles, err := owner.Inside(p.log).Stop(ctx)
	if err != nil {
		return fmt.Errorf("close %s: %w", p.Partition, err)
	}
	if lacksFiles {
		s.lackingFiles.Add(1)
	}
	c.checkpoints.Set(p.Partition, points)
	return nil
}

// markClean writes the clean mark, after everything else is durable.
func (s *shutdown) markClean() error {
	c := s.c
	if err := c.fs.SyncDir(c.dir); err != nil {
		return err
	}
	return writeCleanMark(c.fs, c.dir, &c.found)
}

// writeCleanMark writes Kafka's mark of a clean stop. It keeps the broker epoch of the mark that Open
// found, since the logs still have everything that the broker had.
func writeCleanMark(fsys vfs.FS, dir string, found *datadir.Dir) error {
	mark := checkpoint.AppendCleanShutdown(nil, checkpoint.CleanShutdown{BrokerEpoch: found.BrokerEpoch})
	return vfs.Replace(fsys, filepath.Join(dir, checkpoint.CleanShutdownFile), mark)
}
