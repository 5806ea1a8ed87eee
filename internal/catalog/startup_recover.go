package catalog

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"

	"github.com/oncelog/oncelog/internal/checkpoint"
	"github.com/oncelog/oncelog/internal/datadir"
	"github.com/oncelog/oncelog/internal/leaderepoch"
	"github.com/oncelog/oncelog/internal/plant"
	"github.com/oncelog/oncelog/internal/topic"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/wal"
	"github.com/oncelog/oncelog/log"
	"github.com/oncelog/oncelog/log/storage"
)

// begin runs recovery. From here on the directory changes.
func (c *Catalog) begin(s *survey) error {
	if c.found.Marked { // valid or not: the next opening might take it for valid
		if err := c.fs.Remove(filepath.Join(c.dir, checkpoint.CleanShutdownFile)); err != nil {
			return err
		}
	}
	// Also without a mark: an earlier opening may have removed it and died before that was
	// durable. It must not come back after something was written.
	if err := c.fs.SyncDir(c.dir); err != nil {
		return err
	}
	if err := c.markArrival(s); err != nil {
		return err
	}
	c.resumeClock()
	if err := c.reserve.open(); err != nil {
		return err
	}
	if err := c.beginEpochs(s); err != nil {
		return err
	}
	if !(plant.Enabled && plant.Is(plant.RunNotRewritten)) {
		if err := s.recovery.Harden(); err != nil {
			return fmt.Errorf("make the journal durable: %w", err)
		}
		if pos, dropped := s.recovery.Dropped(); dropped {
			c.event(Event{Kind: storage.EventRunDropped, File: filepath.Join(c.dir, wal.JournalFile), From: pos})
		}
	}
	kept := make([]topic.Partition, len(s.members))
	for i, m := range s.members {
		kept[i] = m.Partition
	}
	// Partitions of state topics that are not here still count: they determine which partition
	// an id belongs to.
	if !c.manifestLost {
		c.checkpoints.Keep(kept, slices.Concat(s.future, c.checkpoints.StatePartitions()))
	}
	if err := c.recoverAll(s); err != nil {
		return err
	}
	if err := c.recordPoints(c.background, c.all(), false); err != nil {
		return fmt.Errorf("write the checkpoints: %w", err)
	}
	if err := c.proveStates(s); err != nil {
		return err
	}
	if s.changed {
		if err := c.commit(s.manifest); err != nil {
			return err
		}
	}
	c.manifest = s.manifest
	if s.recovery != nil {
		if err := c.endRecovery(s.recovery); err != nil {
			return err
		}
	}
	if err := c.finishDeletions(""); err != nil {
		return err
	}
	if err := c.hideSecrets(); err != nil {
		return err
	}
	c.reserve.Regain()
	c.catchUp(func(l *log.Log) bool { return !own(l).Behind() })
	c.behind.Store(slices.ContainsFunc(c.serving(), isBehind))
	return errors.Join(c.noteBoot(), c.member.start())
}

// markArrival stores that mark. It runs before any other file of the store is written: after a
// crash these would show an earlier use.
func (c *Catalog) markArrival(s *survey) error {
	mark, err := c.arrived()
	if mark == nil {
		return err
	}
	s.manifest = s.manifest.WithProperties(mark)
	return c.commit(c.manifest.WithProperties(mark))
}

// beginEpochs gives the loaded logs their leader epochs, and new ones where offsets may be given
// out again. It comes before recovery, which removes the signs of a loss. A read-only store
// begins none: to it a running store looks like one that has crashed.
func (c *Catalog) beginEpochs(s *survey) error {
	next, byClock := maps.Clone(c.epochs), c.epochByClock()
	for _, m := range s.members {
		if s.restarted && m.Topic.Durability(s.standard) == log.DurabilityOS && !(plant.Enabled && plant.Is(plant.LeaderEpochKept)) {
			next.Require(m.EpochKey(), leaderepoch.NeedLost)
		}
		if p := c.partitionMap.find(m.Partition); p.log != nil {
			c.beginEpoch(next, m, p.log, byClock)
		} else if p.around != nil {
			awaitEpoch(p.around, next[m.EpochKey()])
		}
	}
	return c.recordEpochs(next)
}

// recoverAll recovers the logs in parallel.
func (c *Catalog) recoverAll(s *survey) error {
	list := c.all()
	c.deferSyncs(s, list)
	c.writePieces(list)
	bar := c.progress("recover", len(list))
	return inParallel(len(list), c.o.Parallelism, func(i int) error {
		defer bar.step()
		p := list[i]
		if p.log == nil {
			return nil
		}
		if _, err := p.log.Recover(context.Background()); err != nil {
			if !datadir.ConcernsFile(err) && !errors.Is(err, log.ErrCorrupt) {
				return err
			}
			// This partition stays as after a crash during its recovery; the others serve.
			err = errors.Join(datadir.Unusable(p.Partition, err), own(p.log).Abandon())
			c.mu.Lock()
			c.placeLocked(&partition{Partition: p.Partition, err: err})
			c.mu.Unlock()
			return nil
		}
		c.checkpoints.Set(p.Partition, p.log.Points())
		if bar.due() {
			return c.checkpoints.Write(c.background, false)
		}
		return nil
	})
}

// deferSyncs lets the loaded logs and the mapped file leave syncs for later. A member of a cluster
// leaves none.
func (c *Catalog) deferSyncs(s *survey, list []*partition) {
	if c.found.Clean || c.member != nil {
		return
	}
	// At another level the state topics would be synced in another order than before.
	same := !s.restarted && c.formerLevel(c.manifest) == c.durability()
	goesOn := s.served && same && !c.o.Log.Replicated
	for _, p := range list {
		if p.log != nil {
			own(p.log).Defer(s.served, same)
			goesOn = goesOn && !own(p.log).Found().Cut
		}
	}
	if goesOn && c.backing != nil {
		c.backing.GoOn()
	}
}

// writePieces writes what journal and write buffer have into the segments of all logs, before
// the recovery of one of them takes the space for that.
func (c *Catalog) writePieces(list []*partition) {
	_ = inParallel(len(list), c.o.Parallelism, func(i int) error {
		if p := list[i]; p.log != nil {
			_ = p.log.WritePieces() // Recover tries again, and returns the error
		}
		return nil
	})
}

// endRecovery ends recovery, when everything is in the segments: it writes what belongs to
// refused partitions into the rescue file, and prepares the files for new appends.
func (c *Catalog) endRecovery(r *wal.Recovery) error {
	var rescue wal.Rescue
	for _, p := range c.all() {
		if p.log == nil {
			key := c.keyOf(p.Partition)
			found := rescue.Add(r, key, r.Lacks(key, c.checkpoints.Get(p.Partition).RecoveryPoint) != nil)
			p.missing = p.missing && !found // its directory may be put back
		}
	}
	if err := c.keepDamagedRescue(r); err != nil {
		return err
	}
	if !rescue.IsEmpty() || r.HasRescue() {
		if err := rescue.Write(c.fs, c.dir); err != nil {
			return err
		}
	}
	c.recovery = nil
	if err := r.Close(); err != nil {
		return err
	}
	if s := c.manifest.InUse; (s.Journal || s.Mapped) && s.Durability != c.durability() {
		s.Durability = c.durability()
		if err := c.commit(c.manifest.WithInUse(s)); err != nil {
			return err
		}
	}
	if err := wal.RemoveUnused(c.fs, c.dir, c.manifest.InUse.State); err != nil {
		return err
	}
	if c.backing == nil { // appends go directly to the segments now
		return c.dropFiles()
	}
	return c.backing.resume()
}

// keepDamagedRescue keeps a copy of a damaged rescue file that is about to be replaced.
func (c *Catalog) keepDamagedRescue(r *wal.Recovery) error {
	damage := r.RescueDamage()
	if damage == nil {
		return nil
	}
	path := filepath.Join(c.dir, wal.RescueFile)
	kept := fmt.Sprintf("%s.%d%s", path, c.o.Log.Now().UnixMilli(), datadir.KeptSuffix)
	if err := vfs.Copy(c.fs, path, kept); err != nil {
		return errors.Join(fmt.Errorf("keep a copy of the damaged %s: %w", path, err), datadir.RemoveFile(c.fs, kept))
	}
	c.event(Event{Kind: storage.EventSetAside, File: kept, Err: damage})
	return c.fs.SyncDir(c.dir)
}
