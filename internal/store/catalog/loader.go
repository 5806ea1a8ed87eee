package catalog

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/partition/logscan"
	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/log"
)

// loader loads the log of a partition: at startup, for a new partition, and after a failure or repair.
// Every log of a catalog gets its options here. The caller holds changeMu, or is startup.
type loader struct {
	c        *Catalog
	recovery *wal.Recovery // what the journal, the mapped file and the rescue file have; may be nil
	clean    bool          // the log was closed cleanly, or is new
}

// dir returns the directory as it is for a log that is loaded now.
func (ld loader) dir() datadir.Dir {
	c := ld.c
	d := c.found
	d.FS, d.Manifest, d.Checkpoints, d.Recovery, d.Clean = c.o.Log.FS, c.manifest, c.checkpoints, ld.recovery, ld.clean
	return d
}

// options returns the options for the log of a partition.
func (ld loader) options(m datadir.StoredPartition, points log.Points) log.Options {
	c := ld.c
	o, d := c.o.Log, ld.dir()
	owner.Inside(&o).SetSource(d.Source(m))
	host := owner.Inside(&o).Host()
	host.Files, host.Clock = c.o.Files, c.o.Clock
	o.Config = c.o.logConfig(m.Partition.Topic, m.Topic.Config)
	host.Points = points
	o.ReadOnly, o.Events = c.o.ReadOnly, c.logEvent
	if !c.o.ReadOnly {
		c.mu.RLock()
		if before := c.partitions[m.Partition]; before != nil && before.log != nil {
			host.Refusals = owner.Inside(before.log).Refusals()
		}
		c.mu.RUnlock()
		host.Checkpoints, o.Workers = c.checkpoints, c.workers
		host.BeforeStarts = c.o.BeforeStarts
		if c.member != nil {
			host.Backing = memberBacking{c.backing, c.member}
		} else if c.backing != nil {
			host.Backing = c.backing
		}
	}
	return o
}

// load loads the log of a partition, and changes nothing.
func (ld loader) load(m datadir.StoredPartition, points log.Points) (*log.Log, error) {
	o := ld.options(m, points)
	return owner.Inside(&o).Load()
}

// open loads and recovers the log of a partition on a cluster node.
func (ld loader) open(m datadir.StoredPartition, points log.Points) (*log.Log, error) {
	l, err := ld.load(m, points)
	if err != nil {
		return nil, err
	}
	err = ld.c.recoverRefused(m, l, func() error {
		_, err := owner.Inside(l).Recover(context.Background())
		return err
	})
	if err != nil {
		return nil, err
	}
	return l, nil
}

// lostRescue returns the error for a partition whose records the rescue file has lost, or nil.
func (ld loader) lostRescue(m datadir.StoredPartition) error {
	d := ld.dir()
	return repairable(ld.c.dir, d.Lacks(m))
}

// readAround opens a partition that refuses to open because of damage, so that readers get
// what is not damaged. The log takes no appends and changes nothing. The returned error is
// refusal, joined with the reason if nothing can be read.
func (ld loader) readAround(m datadir.StoredPartition, refusal error) (*log.Log, error) {
	if !errors.Is(refusal, log.ErrCorrupt) || errors.Is(refusal, logscan.ErrStartBeyondEnd) {
		return nil, refusal
	}
	o := ld.options(m, ld.c.checkpoints.Get(m.Partition))
	host := owner.Inside(&o).Host()
	o.ReadOnly, o.ReadAround = true, true
	host.Checkpoints, o.Workers, host.Backing = nil, nil, nil
	o.Events = nil // refusal is reported by the caller
	// The rescue file does not keep pieces from before a reboot, so the next startup could not show them.
	host.Pieces = slices.DeleteFunc(slices.Clone(host.Pieces), func(p wal.Piece) bool { return !p.Certain })
	var err error
	if !ld.c.o.ReadOnly { // journal and mapped file will be overwritten
		for i := range host.Pieces {
			b := make([]byte, host.Pieces[i].Length)
			err = errors.Join(err, host.Pieces[i].ReadAt(b, 0))
			host.Pieces[i].Source, host.Pieces[i].At = bytes.NewReader(b), 0
		}
	}
	if err == nil {
		var l *log.Log
		if l, err = owner.Inside(&o).Load(); err == nil {
			return l, refusal
		}
	}
	return nil, fmt.Errorf("%w; nothing of it can be read: %w", refusal, err)
}

// reload loads and recovers the log of a partition. Readers have seen the offsets below visible.
func (ld loader) reload(ctx context.Context, m datadir.StoredPartition, visible int64) (*log.Log, error) {
	c := ld.c
	d := datadir.PartitionDir{Partition: m.Partition}
	if err := d.Inspect(c.fs, c.dir); errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%w: %w", ErrPartitionMissing, err)
	} else if err != nil {
		return nil, err
	}
	if d.Contradicts(m.Topic.ID) {
		return nil, d.BelongsElsewhere(m.Topic.ID)
	}
	if err := ld.lostRescue(m); err != nil {
		return nil, err
	}
	l, err := ld.load(m, c.checkpoints.Get(m.Partition))
	if err != nil {
		return nil, err
	}
	var points log.Points
	err = c.recoverRefused(m, l, func() error {
		if err := c.epochs.beginAgain(m, l, visible); err != nil {
			return err
		}
		if _, err := owner.Inside(l).Recover(ctx); err != nil {
			return err
		}
		points = owner.Inside(l).Points()
		return c.checkpoints.Record(ctx, m.Partition, points)
	})
	if err != nil {
		return nil, err
	}
	owner.Inside(l).Recorded(points)
	return l, nil
}
