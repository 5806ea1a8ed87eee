package catalog

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/oncelog/oncelog/internal/datadir"
	"github.com/oncelog/oncelog/internal/owner"
	"github.com/oncelog/oncelog/log"
)

// atRest returns the directory as it is for a log that is loaded now.
func (c *Catalog) atRest(clean bool) datadir.Dir {
	d := c.found
	d.FS, d.Manifest, d.Checkpoints, d.Recovery, d.Clean = c.o.Log.FS, c.manifest, c.checkpoints, c.recovery, clean
	return d
}

// logOptions returns the options for the log of a partition.
func (c *Catalog) logOptions(m datadir.Member, points log.Points, clean bool) log.Options {
	o, d := c.o.Log, c.atRest(clean)
	o.SetSource(d.Source(m))
	o.Config = c.o.logConfig(m.Partition.Topic, m.Topic.Config)
	o.Points = points
	o.ReadOnly, o.Events, o.Owned, o.Store = c.o.ReadOnly, c.logEvent, true, owner.Store()
	if !c.o.ReadOnly {
		c.mu.RLock()
		if before := c.partitions[m.Partition]; before != nil && before.log != nil {
			o.Refusals = own(before.log).Refusals()
		}
		c.mu.RUnlock()
		o.Checkpoints, o.Workers = c.checkpoints, c.workers
		if c.member != nil {
			o.Backing = memberBacking{c.backing, c.member}
		} else if c.backing != nil {
			o.Backing = c.backing
		}
	}
	return o
}

// loadAt loads and recovers the log of a member's partition. The caller holds changeMu.
func (c *Catalog) loadAt(m datadir.Member, points log.Points, clean bool) (*log.Log, error) {
	l, err := log.Load(c.logOptions(m, points, clean))
	if err != nil {
		return nil, err
	}
	if _, err := l.Recover(context.Background()); err != nil {
		return nil, errors.Join(err, own(l).Abandon())
	}
	return l, nil
}

// lostRescue returns the error for a partition whose records the rescue file has lost, or nil.
func (c *Catalog) lostRescue(m datadir.Member) error {
	d := c.atRest(false)
	return repairable(c.dir, d.Lacks(m))
}

// readAround opens a partition that refuses to open because of damage, so that readers get
// what is not damaged. The log takes no appends and changes nothing. The returned error is
// refusal, joined with the reason if nothing can be read.
func (c *Catalog) readAround(m datadir.Member, clean bool, refusal error) (*log.Log, error) {
	if !errors.Is(refusal, log.ErrCorrupt) {
		return nil, refusal
	}
	o := c.logOptions(m, c.checkpoints.Get(m.Partition), clean)
	o.ReadOnly, o.ReadAround = true, true
	o.Checkpoints, o.Workers, o.Backing = nil, nil, nil
	o.Events = nil // refusal is reported by the caller
	var err error
	if !c.o.ReadOnly { // journal and mapped file will be overwritten
		o.Pieces = slices.Clone(o.Pieces)
		for i := range o.Pieces {
			b := make([]byte, o.Pieces[i].Length)
			err = errors.Join(err, o.Pieces[i].ReadAt(b, 0))
			o.Pieces[i].Source, o.Pieces[i].At = bytes.NewReader(b), 0
		}
	}
	if err == nil {
		var l *log.Log
		if l, err = log.Load(o); err == nil {
			return l, refusal
		}
	}
	return nil, fmt.Errorf("%w; nothing of it can be read: %w", refusal, err)
}
