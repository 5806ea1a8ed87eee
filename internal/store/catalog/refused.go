package catalog

import (
	"errors"
	"fmt"

	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/partition/leaderepoch"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/log"
)

// A partition that is not recovered keeps its datadir.Stop in datadir.RefusedFile, so that it gets the
// same verdict until its files change. The entry is durable before the evidence that it stands for is
// given up, and is removed before the partition takes an append.

// touchLoaded records that recovery is about to change the files of the loaded logs.
func (s *startup) touchLoaded() error {
	c := s.c
	for _, m := range s.members {
		if c.partitionMap.find(m.Partition).log != nil {
			c.found.Refused.Touch(m)
		}
	}
	return c.found.Refused.Write(c.fs, c.dir)
}

// keepRefused records the partitions that have no log. After recovery, those without an entry have failed
// in the middle of it.
func (s *startup) keepRefused(recovered bool) error {
	c := s.c
	d := loader{c: c, recovery: s.recovery, clean: c.found.Clean}.dir()
	for _, m := range s.members {
		behind := c.member != nil && c.checkpoints.Damage(m.Partition) == datadir.Behind // it is never opened again
		if c.partitionMap.find(m.Partition).log != nil || behind {
			continue
		}
		_, known := d.RefusedStop(m)
		if d.Refused.Put(m, d.Stop(m)); recovered && !known {
			d.Refused.Touch(m)
		}
	}
	return d.Refused.Write(c.fs, c.dir)
}

// recordRecovered records the outcome of recovery. The recovery points come between the two kinds of
// entries: writing them hides that they were lost, and a recovered log needs its entry until it has its point.
func (s *startup) recordRecovered() error {
	c := s.c
	if err := s.keepRefused(true); err != nil {
		return err
	}
	if err := c.recordPoints(c.background, c.all(), false); err != nil {
		return fmt.Errorf("write the checkpoints: %w", err)
	}
	return c.forgetServed(s.manifest)
}

// forgetServed removes the entries of partitions that serve, or whose topic is gone. It also repeats a
// write that has failed.
func (c *Catalog) forgetServed(m *datadir.Manifest) error {
	if !c.manifestLost {
		c.found.Refused.Forget(func(k leaderepoch.Key, _ datadir.Stop) bool {
			p := c.partitionMap.find(k.Partition)
			return p == nil || p.log != nil || m.EpochKey(k.Partition) != k
		})
	}
	return c.found.Refused.Write(c.fs, c.dir)
}

// recoverRefused calls recover for a loaded log in a running store, and removes the entry of its
// partition. If that fails, it abandons the log.
func (c *Catalog) recoverRefused(m datadir.StoredPartition, l *log.Log, recover func() error) error {
	c.found.Refused.Touch(m)
	err := c.found.Refused.Write(c.fs, c.dir)
	if err == nil {
		err = recover()
	}
	if err == nil {
		err = c.forgetRefused(m)
	}
	if err != nil {
		return errors.Join(err, l.Abandon())
	}
	return nil
}

// forgetRefused durably removes the entry of a partition.
func (c *Catalog) forgetRefused(m datadir.StoredPartition) error {
	c.found.Refused.ForgetPartition(m)
	return c.found.Refused.Write(c.fs, c.dir)
}

// keepShown makes the records durable that readers get from a damaged partition with fsync durability, so that a power
// loss cannot take them back. That is needed only without a journal. The records above the recovery point may then
// include some whose sync has failed or never began, and those look like the acknowledged ones.
//
// A failure is only reported, because the partition is refused anyway, and its records may be all that is left to save.
func (ld loader) keepShown(m datadir.StoredPartition, around *log.Log) {
	if around == nil || ld.c.member != nil || around.Config().Durability != log.DurabilityFsync {
		return
	}
	d := ld.dir()
	stop := d.Stop(m)
	if stop.Clean || stop.Journaled || stop.NoPoints { // Without the points, the damage itself would be written again.
		return
	}
	if err := owner.Inside(around).RewriteTail(); err != nil {
		ld.c.event(Event{Kind: storage.EventMaintenanceFailed, Partition: m.Partition, Err: err})
	}
}

// keep durably records a partition that a running store could not open again.
func (ld loader) keep(m datadir.StoredPartition) error {
	d := ld.dir()
	d.Refused.Put(m, d.Stop(m))
	return d.Refused.Write(ld.c.fs, ld.c.dir)
}
