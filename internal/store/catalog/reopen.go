package catalog

import (
	"context"
	"errors"
	"fmt"
	"io/fs"

	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
)

// Reopen opens a partition again that has failed, or was refused when the store was opened and
// has been repaired. It reads the log from the recovery point on, writes that part again in
// place, and syncs it. Handles of the old log return log.ErrClosed. Reopen does nothing if the
// partition serves. Once the journal has failed, it returns log.ErrLatched for all other partitions.
func (c *Catalog) Reopen(ctx context.Context, tp topic.Partition) error {
	err := c.change(ctx, func() error { return c.reopenLocked(ctx, tp) })
	if errors.Is(err, wal.ErrFailed) {
		return fmt.Errorf("reopen %s: %w; close the store and open it again: %w", tp, log.ErrLatched, err)
	}
	if err != nil {
		return fmt.Errorf("reopen %s: %w%s", tp, err, datadir.Advice(err))
	}
	return nil
}

// ReopenStarved calls reopen for each partition that a shortage of descriptors or space has taken out of service,
// and reports its errors as events. It does the same for those that have lost the store's path, once that is back. It
// does nothing while the disk is known to be full. A cluster node has no such partitions, because it opens its whole
// store again.
func (c *Catalog) ReopenStarved(reopen func(topic.Partition) error) {
	if c.o.ReadOnly || c.member != nil || owner.Inside(c.workers).Room().IsShort() {
		return
	}
	list := c.starved()
	if len(list) == 0 || !c.path.anchor.HasPath() {
		return
	}
	for _, tp := range list {
		err := reopen(tp)
		lasts := isPassing(err) || errors.Is(err, wal.ErrFailed) // The partition keeps its own error.
		if err != nil && !lasts && !errors.Is(err, ErrUnknownPartition) {
			c.failed(tp, "reopen", err)
		}
	}
}

func (c *Catalog) reopenLocked(ctx context.Context, tp topic.Partition) error {
	if err := errors.Join(c.changeable(), ctx.Err()); err != nil {
		return err
	}
	c.mu.RLock()
	p := c.partitions[tp]
	c.mu.RUnlock()
	if p == nil {
		return ErrUnknownPartition
	}
	if p.log != nil && p.log.Failed() == nil {
		return nil
	}
	if c.member != nil {
		return fmt.Errorf("%w: a node of a cluster opens or copies its partitions by itself", log.ErrOwned)
	}
	if p.log != nil {
		// An append that began before the failure can still be acknowledged. The new log must have it.
		owner.Inside(p.log).AwaitAppends()
		if err := c.rescueFailed(ctx, tp); err != nil {
			return err
		}
	}
	recovery, err := c.readRecovery(p)
	if err != nil {
		return err
	}
	var final log.Metrics
	visible := p.visible
	if p.log != nil {
		// Its appends had stopped: an error of closing the files means nothing new.
		_ = p.log.Abandon()
		final, visible = p.log.Metrics(), p.log.Frontiers().HighWatermark
	}
	m, ld := c.manifest.StoredPartition(tp), loader{c: c, recovery: recovery}
	l, err := ld.reload(ctx, m, visible)
	around, err := ld.readAround(m, err)
	ld.keepShown(m, around)
	checked := ld.uploaded().check(&partition{Partition: tp, log: l, err: err, around: around})
	l, around, err = checked.log, checked.around, checked.err
	c.space.mu.Lock() // until the partition is known to serve: otherwise it might be written to the rescue file again
	defer c.space.mu.Unlock()
	if err == nil && recovery != nil {
		// Otherwise what the rescue file has would undo a later truncation.
		if err = c.space.dropRescued(tp); err != nil {
			err, l = errors.Join(err, l.Abandon()), nil
		}
	}
	if err == nil {
		c.backing.release(c.keyOf(tp))
	} else if e := ld.keep(m); e != nil { // Close tries again before it removes the journal
		err = errors.Join(err, e)
	}
	c.mu.Lock()
	c.placeLocked(&partition{Partition: tp, log: l, err: err, around: around, visible: visible, missing: errors.Is(err, fs.ErrNotExist)})
	c.retireLocked(final)
	c.mu.Unlock()
	c.eraser.request() // erasures have left out the partition since it failed
	if p.log == nil {
		_ = p.abandon() // it was only read
	}
	return err
}

// readRecovery reads the files that may have appends of a partition which its segments lack. It returns nil if
// there can be none.
func (c *Catalog) readRecovery(p *partition) (*wal.Recovery, error) {
	switch {
	case c.backing != nil:
		return c.backing.ReadRecovery()
	case p.log == nil: // With Options.Direct, only a refused partition can be in the rescue file.
		return wal.ReadRecovery(c.fs, c.dir, wal.State{}, true)
	}
	return nil, nil
}

// rescueFailed moves what the journal has of a failed log to the rescue file. The journal drops what is
// queued of a log when it is abandoned, so that is flushed first: other logs have what was published later.
func (c *Catalog) rescueFailed(ctx context.Context, tp topic.Partition) error {
	j := c.journal()
	if j == nil {
		return nil
	}
	if err := c.space.drain(ctx, j); err != nil {
		return err
	}
	c.space.mu.Lock()
	defer c.space.mu.Unlock()
	return c.space.rescue([]topic.Partition{tp})
}

// starved returns the partitions for which isStarved is true, in order.
func (r *registry) starved() (list []topic.Partition) {
	for _, p := range r.inOrder() {
		if p.isStarved() {
			list = append(list, p.Partition)
		}
	}
	return list
}

// isStarved reports whether a shortage or a lost path is the reason why the partition is refused or has failed. A sync
// that has found no space does not count. It may have lost data like any failed sync, and nothing shows when such a disk
// works again. A Reopen that fails would also end the reads, which a failed log still serves.
func (p *partition) isStarved() bool {
	if p.log == nil {
		return isPassing(p.err)
	}
	err := p.log.Failed()
	return isPassing(err) && !errors.Is(err, wal.ErrFailed)
}

// isPassing reports whether an error is a shortage or a lost path, which both end without a repair.
func isPassing(err error) bool { return vfs.IsShortage(err) || vfs.IsPathLost(err) }
