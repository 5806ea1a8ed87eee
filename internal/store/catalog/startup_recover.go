package catalog

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"

	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/basics/work"
	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/partition/leaderepoch"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
)

// recover recovers the directory that read has loaded. From here on the directory changes.
//
// It takes these steps:
//  1. Record the refused partitions if the clean-shutdown marker is valid. Then remove the marker, sync the
//     directory, mark the manifest of a successor, and record new leader epochs.
//  2. Rewrite and sync the journal's runs that are not proven.
//  3. Recover all logs in parallel. The reserve is held while they write derived files.
//  4. Record the refused partitions and the recovery points. Write the manifest if there are new topics, or if
//     ongoing transactions may have lost records.
//  5. Write the data that failed partitions could not take to a new rescue file.
//  6. Empty the journal and oncelog.tail.
//  7. Record the boot id in oncelog.boot if anything uses os durability.
func (s *startup) recover() error {
	c := s.c
	if err := s.removeMark(); err != nil {
		return err
	}
	if err := s.markArrival(); err != nil {
		return err
	}
	c.clock.resume()
	if err := c.reserve.open(s.manifest); err != nil {
		return err
	}
	c.reserve.shed = s.shedder()
	if err := s.touchLoaded(); err != nil { // on a full disk, this needs the space of the reserve
		return err
	}
	if err := s.markSuccessor(); err != nil {
		return err
	}
	if err := s.beginEpochs(); err != nil {
		return err
	}
	if err := s.recovery.Harden(); err != nil {
		return fmt.Errorf("make the journal durable: %w", err)
	}
	if pos, dropped := s.recovery.Dropped(); dropped {
		c.event(Event{Kind: storage.EventRunDropped, File: filepath.Join(c.dir, wal.JournalFile), From: pos})
	}
	s.keepPoints()
	if err := s.recoverAll(); err != nil {
		return err
	}
	if err := c.reserve.serve(); err != nil {
		return err
	}
	ld := loader{c: c, recovery: s.recovery}
	for _, m := range s.members {
		ld.keepShown(m, c.partitionMap.find(m.Partition).around)
	}
	ld.uploaded().checkAll()
	if err := s.recordRecovered(); err != nil {
		return err
	}
	if err := s.proveStates(); err != nil {
		return err
	}
	if s.changed {
		if err := c.commit(s.manifest); err != nil {
			return err
		}
	}
	c.manifest = s.manifest
	c.recordRevision()
	if s.recovery != nil {
		if err := s.endRecovery(); err != nil {
			return err
		}
	}
	if err := c.finishDeletions(""); err != nil {
		return err
	}
	if err := hideSecrets(c.fs, c.dir, c.manifest); err != nil {
		return err
	}
	c.reserve.Regain()
	c.deferred.catchUp(func(l *log.Log) bool { return !owner.Inside(l).Behind() })
	c.deferred.update()
	c.tasks.mayBeOverdue = len(s.members) > 0 && c.o.RetentionInterval <= work.OverdueIntervalMax
	err := errors.Join(c.boot.update(c.manifest), c.member.start())
	if c.member == nil { // A node still has to apply its Raft log, which cannot use the reserve.
		c.reserve.keep()
	}
	c.checkRoomForJournal()
	return err
}

// removeMark removes the clean mark, after it has recorded what the mark proves of the refused partitions.
// The journal is not durable yet, and keeps its evidence until recordRecovered.
func (s *startup) removeMark() error {
	c := s.c
	if c.found.Clean {
		if err := s.keepRefused(false); err != nil {
			return err
		}
	}
	if c.found.Marked { // valid or not: the next startup might take it for valid
		if err := c.fs.Remove(filepath.Join(c.dir, checkpoint.CleanShutdownFile)); err != nil {
			return err
		}
	}
	// Also without a mark: an earlier startup may have removed it and died before that was
	// durable. It must not come back after something was written.
	return c.fs.SyncDir(c.dir)
}

// keepPoints drops the points of the partitions that the directory no longer has.
func (s *startup) keepPoints() {
	c := s.c
	kept := make([]topic.Partition, len(s.members))
	for i, m := range s.members {
		kept[i] = m.Partition
	}
	// Partitions of state topics that are not here still count: they determine which partition
	// an id belongs to.
	if !c.manifestLost {
		c.checkpoints.Keep(kept, slices.Concat(s.future, c.checkpoints.StatePartitions()))
	}
}

// markArrival stores the mark of a directory that comes straight from a Kafka node. It runs before any
// other file of the store is written, because after a crash such a file would show an earlier use.
func (s *startup) markArrival() error {
	c := s.c
	mark, err := c.arrived()
	if mark == nil {
		return err
	}
	s.manifest = s.manifest.WithProperties(mark)
	return c.commit(c.manifest.WithProperties(mark))
}

// markSuccessor applies Manifest.Succeeding to the successors that have no manifest from it:
//
//   - a backup or a detached node that a release up to 0.12.0 has written. Only its table of leader epochs shows that
//     it is a copy, so markSuccessor runs before beginEpochs replaces that table.
//   - a store whose manifest is missing, and was rebuilt from the directories of its partitions.
func (s *startup) markSuccessor() error {
	c := s.c
	if c.manifest.MustSkipIDs() || c.manifest.IsMember() {
		return nil
	}
	isRebuilt, err := s.lacksManifest()
	if err != nil {
		return err
	}
	if !isRebuilt && !c.epochs.isOfCopy {
		return nil
	}
	s.manifest = s.manifest.Succeeding()
	return c.commit(s.manifest)
}

// lacksManifest reports whether the directory has partitions of a store, but not its manifest.
func (s *startup) lacksManifest() (bool, error) {
	c := s.c
	if !c.found.Own || len(s.members) == 0 || len(c.manifest.Topics) > 0 {
		return false, nil
	}
	_, err := c.fs.Stat(filepath.Join(c.dir, datadir.ManifestFile))
	if errors.Is(err, fs.ErrNotExist) {
		return true, nil
	}
	return false, err
}

// beginEpochs gives the loaded logs their leader epochs, and new ones where offsets may be given
// out again. It comes before recovery, which removes the signs of a loss. A read-only store
// begins none: to it a running store looks like one that has crashed.
func (s *startup) beginEpochs() error {
	c := s.c
	next, byClock := maps.Clone(c.epochs.durable), c.epochs.byClock()
	for _, m := range s.members {
		if s.restarted && m.Topic.Durability(s.standard) == log.DurabilityOS {
			next.Require(m.EpochKey(), leaderepoch.NeedLost)
		}
		p := c.partitionMap.find(m.Partition)
		if _, dropped := s.recovery.Dropped(); dropped && p.log == nil { // its recovery will not see that run
			next.Require(m.EpochKey(), leaderepoch.NeedLost)
		}
		if p.log != nil {
			c.epochs.begin(next, m, p.log, byClock)
		} else if p.around != nil {
			awaitEpoch(p.around, next[m.EpochKey()])
		}
	}
	return c.epochs.record(next)
}

// recoverAll recovers the logs in parallel.
func (s *startup) recoverAll() error {
	c := s.c
	list := c.all()
	s.deferSyncs(list)
	s.prepareAll(list)
	if !s.needsSpaceToReplay() {
		c.reserve.hold()
	}
	c.reserve.shed = nil
	bar := newProgress(&c.o, c.event, "recover", len(list))
	return inParallel(len(list), c.o.Parallelism, func(i int) error {
		defer bar.step()
		p := list[i]
		if p.log == nil {
			return nil
		}
		if _, err := owner.Inside(p.log).Recover(context.Background()); err != nil {
			if !datadir.ConcernsFile(err) && !errors.Is(err, log.ErrCorrupt) {
				return err
			}
			// This partition stays as after a crash during its recovery; the others serve.
			err = errors.Join(datadir.Unusable(p.Partition, err), p.log.Abandon())
			c.place(&partition{Partition: p.Partition, err: err})
			return nil
		}
		c.checkpoints.Set(p.Partition, owner.Inside(p.log).Points())
		if bar.due() && !c.found.NoPoints { // the logs that are not recovered yet would get a recovery point of 0
			return c.checkpoints.Write(c.background, false)
		}
		return nil
	})
}

// deferSyncs allows the loaded logs and the mapped file to leave syncs for later. A cluster node
// leaves none.
func (s *startup) deferSyncs(list []*partition) {
	c := s.c
	if c.found.Clean || c.member != nil {
		return
	}
	// With another durability the state topics would be synced in another order than before.
	same := !s.restarted && c.boot.formerLevel(c.manifest) == c.o.durability()
	goesOn := s.served && same && !c.o.Log.Replicated
	for _, p := range list {
		if p.log != nil {
			owner.Inside(p.log).Defer(s.served, same)
			goesOn = goesOn && !owner.Inside(p.log).Found().Cut
		}
	}
	if goesOn && c.backing != nil {
		c.backing.GoOn()
	}
}

// replayBytesMax is about the most that a cluster node applies again after a crash.
const replayBytesMax = 512 << 20

// needsSpaceToReplay reports whether the free space may be that which a cluster node has just cut from its partitions.
// The node needs it to apply the same entries again, so recovery must write no derived files.
func (s *startup) needsSpaceToReplay() bool {
	c := s.c
	if c.member == nil || c.found.Clean {
		return false
	}
	free, _ := vfs.Space(c.fs, c.dir)
	return free >= 0 && free < replayBytesMax
}

// prepareAll writes what journal and write buffer have into the segments of all logs, and cuts them, before
// the recovery of one of them takes the space for that.
func (s *startup) prepareAll(list []*partition) {
	_ = inParallel(len(list), s.c.o.Parallelism, func(i int) error {
		if p := list[i]; p.log != nil {
			_ = owner.Inside(p.log).Prepare() // Recover returns the error.
		}
		return nil
	})
}

// shedder returns a function that removes the derived files of more loaded logs with each call, until none are left.
func (s *startup) shedder() func() bool {
	left, step := s.c.all(), 16
	return func() bool {
		list := left[:min(step, len(left))]
		left = left[len(list):]
		step *= 2
		for _, p := range list {
			if p.log != nil {
				_ = owner.Inside(p.log).Shed() // Files that stay only take up space, and Recover meets a lasting fault too.
			}
		}
		return len(list) > 0
	}
}

// endRecovery ends recovery, when everything is in the segments: it writes what belongs to
// refused partitions into the rescue file, and prepares the files for new appends.
func (s *startup) endRecovery() error {
	c, r := s.c, s.recovery
	var rescue wal.Rescue
	for _, p := range c.all() {
		if p.log == nil {
			key := c.keyOf(p.Partition)
			found := rescue.Add(r, key, r.Lacks(key, c.checkpoints.Get(p.Partition).RecoveryPoint) != nil)
			p.missing = p.missing && !found // its directory may be put back
		}
	}
	if err := s.keepDamagedRescue(); err != nil {
		return err
	}
	if !rescue.IsEmpty() || r.HasRescue() {
		if err := rescue.Write(c.fs, c.dir); err != nil {
			return err
		}
	}
	s.recovery = nil
	if err := r.Close(); err != nil {
		return err
	}
	if use := c.manifest.InUse; (use.Journal || use.Mapped) && use.Durability != c.o.durability() {
		use.Durability = c.o.durability()
		if err := c.commit(c.manifest.WithInUse(use)); err != nil {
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
func (s *startup) keepDamagedRescue() error {
	c := s.c
	damage := s.recovery.RescueDamage()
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
