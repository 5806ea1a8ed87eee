package catalog

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/oncelog/oncelog/internal/datadir"
	"github.com/oncelog/oncelog/internal/topic"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/wal"
	"github.com/oncelog/oncelog/log"
	"github.com/oncelog/oncelog/log/storage"
)

// readRunning reads what the files of the open store have of partitions that are not open.
func (c *Catalog) readRunning() (*wal.Recovery, error) {
	if c.backing == nil {
		return nil, nil
	}
	return wal.ReadRecovery(c.fs, c.dir, c.backing.State(), true)
}

// sameFiles returns an error if journal or mapped file are in use now, and neither was when
// the manifest was read: then each log was read at another moment. So it does if a directory
// belongs to another topic, and its own topic was deleted meanwhile.
func (c *Catalog) sameFiles(m *datadir.Manifest, members []datadir.Member) error {
	now, err := datadir.ReadManifest(c.fs, c.dir)
	if err != nil {
		return err
	}
	if m.InUse == (datadir.InUse{}) && now.InUse != m.InUse {
		return fmt.Errorf("%w: its store began to write", wal.ErrBusy)
	}
	for i := range members {
		one := &members[i]
		if one.Missing || !errors.Is(one.Err, datadir.ErrPartitionMissing) {
			continue
		}
		was, listed := m.Find(one.Topic.Name)
		if is, stays := now.Find(one.Topic.Name); listed != stays || stays && now.Topics[is].ID != m.Topics[was].ID {
			return fmt.Errorf("%w: topic %s was made anew", wal.ErrBusy, one.Topic.Name)
		}
	}
	return nil
}

// lostRescue returns the error for a partition whose records the rescue file has lost, or nil.
func (c *Catalog) lostRescue(m datadir.Member) error {
	d := c.atRest(false)
	return repairable(c.dir, d.Lacks(m))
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

// dropFiles removes journal and mapped file, whose contents are in the segments.
func (c *Catalog) dropFiles() error {
	s := c.manifest.InUse.State
	if !s.Journal && !s.Mapped {
		return nil
	}
	if err := c.commit(c.manifest.WithInUse(datadir.InUse{})); err != nil {
		return err
	}
	return wal.Remove(c.fs, c.dir, s)
}

// dropMappedFile removes a mapped file that is not used again. What it had is in the segments.
func (c *Catalog) dropMappedFile() error {
	s := c.manifest.InUse
	if !s.Mapped {
		return nil
	}
	if s.Mapped = false; !s.Journal {
		s = datadir.InUse{}
	}
	if err := c.commit(c.manifest.WithInUse(s)); err != nil {
		return err
	}
	return datadir.RemoveFile(c.fs, filepath.Join(c.dir, wal.BufferFile))
}

// yieldMappedFile is dropMappedFile for a device that has no space for a new manifest: it
// first gives the space of the mapped file to the reserve.
func (c *Catalog) yieldMappedFile() error {
	path := filepath.Join(c.dir, wal.RecoveredFile)
	err := c.fs.Rename(filepath.Join(c.dir, wal.BufferFile), path)
	if err == nil {
		err = c.fs.SyncDir(c.dir)
	}
	if err = ignoreMissing(err); err != nil {
		return err
	}
	f, err := c.fs.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	if err := errors.Join(f.Truncate(0), f.Sync(), f.Close()); err != nil {
		return err
	}
	c.reserve.Regain()
	if err := c.dropMappedFile(); err != nil {
		return err
	}
	return datadir.RemoveFile(c.fs, path)
}

// rescue copies what the journal has of partitions, which cannot write it into their segments,
// to the rescue file. The caller holds freeMu.
func (c *Catalog) rescue(lost []topic.Partition) error {
	keys := make([]wal.Key, len(lost))
	for i, tp := range lost {
		keys[i] = c.keyOf(tp)
	}
	return wal.SetAside(c.fs, c.dir, keys)
}

// dropRescued removes a partition, which has everything in its segments now, from the rescue
// file. The caller holds freeMu.
func (c *Catalog) dropRescued(tp topic.Partition) error {
	return wal.DropRescued(c.fs, c.dir, c.keyOf(tp))
}

// mayBeRunning reports whether an error of a read-only opening may be caused by another
// process that writes: journal, mapped file and segments were read one after the other.
func (c *Catalog) mayBeRunning(err error) bool {
	_, foreign := errors.AsType[*log.ForeignWriterError](err)
	damaged, _ := errors.AsType[*wal.SlotError](err)
	return foreign || damaged != nil || errors.Is(err, wal.ErrBusy) || errors.Is(err, ErrJournalMissing) || errors.Is(err, ErrTailMissing)
}
