package catalog

import (
	"context"
	"errors"
	"fmt"
	"io/fs"

	"github.com/oncelog/oncelog/internal/datadir"
	"github.com/oncelog/oncelog/internal/plant"
	"github.com/oncelog/oncelog/internal/topic"
	"github.com/oncelog/oncelog/internal/wal"
	"github.com/oncelog/oncelog/log"
)

// Reopen opens a partition again that has failed, or was refused when the store was opened and
// has been repaired. It reads the log from the recovery point on, writes that part again in
// place, and syncs it. Handles of the old log return log.ErrClosed. Reopen does nothing if the
// partition serves.
func (c *Catalog) Reopen(ctx context.Context, tp topic.Partition) error {
	if err := c.change(ctx, func() error { return c.reopenLocked(ctx, tp) }); err != nil {
		return fmt.Errorf("reopen %s: %w%s", tp, err, datadir.Advice(err))
	}
	return nil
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
		// The journal drops what is queued of a log when it is abandoned. So flush that first:
		// other logs have what was published later.
		if j := c.journal(); j != nil {
			if !plant.Enabled || !plant.Is(plant.QueueDropped) {
				if err := c.drainJournal(ctx, j); err != nil {
					return err
				}
			}
			c.freeMu.Lock()
			err := c.rescue([]topic.Partition{tp})
			c.freeMu.Unlock()
			if err != nil {
				return err
			}
		}
	}
	var err error
	if c.recovery, err = c.readRunning(); err != nil {
		return err
	}
	defer func() { c.recovery = nil }()
	var final log.Metrics
	visible := p.visible
	if p.log != nil {
		// Its appends had stopped: an error of closing the files means nothing new.
		_ = own(p.log).Abandon()
		final, visible = p.log.Metrics(), p.log.Frontiers().HighWatermark
	}
	m := c.manifest.Member(tp)
	l, err := c.reload(ctx, m, visible)
	around, err := c.readAround(m, false, err)
	c.freeMu.Lock() // until the partition is known to serve: otherwise it might be written to the rescue file again
	defer c.freeMu.Unlock()
	if err == nil && c.recovery != nil {
		// Otherwise what the rescue file has would undo a later truncation.
		if err = c.dropRescued(tp); err != nil {
			err, l = errors.Join(err, own(l).Abandon()), nil
		}
	}
	if err == nil {
		c.backing.release(c.keyOf(tp))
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

// reload loads and recovers the log of a partition. Readers have seen the offsets below visible.
func (c *Catalog) reload(ctx context.Context, m datadir.Member, visible int64) (*log.Log, error) {
	d := datadir.PartitionDir{Partition: m.Partition}
	if err := d.Inspect(c.fs, c.dir); errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%w: %w", ErrPartitionMissing, err)
	} else if err != nil {
		return nil, err
	}
	if d.Contradicts(m.Topic.ID) {
		return nil, d.BelongsElsewhere(m.Topic.ID)
	}
	if err := c.lostRescue(m); err != nil {
		return nil, err
	}
	l, err := log.Load(c.logOptions(m, c.checkpoints.Get(m.Partition), false))
	if err != nil {
		return nil, err
	}
	if err = c.beginEpochAgain(m, l, visible); err == nil {
		_, err = l.Recover(ctx)
	}
	points := l.Points()
	if err == nil {
		err = c.checkpoints.Record(ctx, m.Partition, points)
	}
	if err != nil {
		return nil, errors.Join(err, own(l).Abandon())
	}
	own(l).Recorded(points)
	return l, nil
}

// readRunning reads what the files of the open store have of partitions that are not open.
func (c *Catalog) readRunning() (*wal.Recovery, error) {
	if c.backing == nil {
		return nil, nil
	}
	return wal.ReadRecovery(c.fs, c.dir, c.backing.State(), true)
}
