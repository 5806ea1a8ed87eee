package catalog

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/oncelog/oncelog/internal/checkpoint"
	"github.com/oncelog/oncelog/internal/segment"
	"github.com/oncelog/oncelog/internal/topic"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/wal"
	"github.com/oncelog/oncelog/log"
)

// readRecovery reads what journal, write buffer and rescue file have, also if they are
// damaged.
func (v *repairView) readRecovery() error {
	c := v.c
	if c.clean && !v.salvaged {
		return nil
	}
	if !v.salvaged { // otherwise it is not known which files are in use
		r, err := wal.ReadRecovery(c.fs, c.dir, c.manifest.inUse.State, false)
		if err != nil && !wal.IsDamage(err) {
			return err
		}
		if err == nil {
			if r.IsWhole() {
				c.recovery = r
				return nil
			}
			if err := r.Close(); err != nil {
				return err
			}
		}
		v.salvaged = true
	}
	r, damage, err := wal.Salvage(c.fs, c.dir, c.manifest.inUse.State, len(v.files) > 0)
	if err != nil {
		return err
	}
	c.recovery = r
	for _, d := range damage {
		v.find(d.File, d.Reason, d.Effect)
	}
	// If there is something in them, another program made the clean mark, which ignores these
	// files.
	c.clean = c.clean && r.IsEmpty()
	return nil
}

// replaceFiles keeps copies of the damaged files and replaces them. If it is interrupted, it
// is called again. The rescue file may then have something twice, which does no harm.
func (v *repairView) replaceFiles(ctx context.Context) error {
	c := v.c
	stamp := c.o.Log.Now().UnixMilli()
	keep := func(name string) string { return filepath.Join(c.dir, fmt.Sprintf("%s.%d%s", name, stamp, keptSuffix)) }
	for i := range v.files {
		f := &v.files[i]
		name := filepath.Base(f.Path)
		_, err := c.fs.Stat(f.Path)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		f.Kept = keep(name)
		if name == wal.JournalFile || name == wal.BufferFile {
			continue // these are renamed
		}
		if err = errors.Join(err, copyFile(copying(c.fs, f.Path), f.Path, f.Kept)); err != nil {
			err = fmt.Errorf("keep a copy of %s: nothing was changed: %w", f.Path, segment.NoSpace(err))
			for j := range v.files[:i+1] {
				err = errors.Join(err, removeFile(c.fs, keep(filepath.Base(v.files[j].Path))))
				v.files[j].Kept = ""
			}
			return err
		}
	}
	if err := c.fs.SyncDir(c.dir); err != nil {
		return err
	}
	if v.salvaged {
		if err := c.loseAllRecords(); err != nil {
			return err
		}
	}
	if v.writesFirst() {
		if err := v.writeUnwritten(); err != nil {
			return err
		}
	}
	if err := v.writePoints(ctx); err != nil {
		return err
	}
	if v.cleanerBad {
		if err := removeFile(c.fs, filepath.Join(c.dir, checkpoint.CleanerFile)); err != nil {
			return err
		}
	}
	m := c.manifest
	if v.salvaged {
		if err := v.renameUnwritten(keep); err != nil {
			return err
		}
		m, _ = m.withInUse(inUse{}).withLost(func(*manifestTopic) bool { return true })
	}
	if !v.salvaged && !v.manifestBad {
		return nil
	}
	return c.commit(m)
}

// copyBytes is how much copyFile reads at once.
const copyBytes = 256 << 10

// copyFile copies a file and syncs the copy.
func copyFile(fsys vfs.FS, from, to string) error {
	source, err := fsys.Open(from)
	if err != nil {
		return err
	}
	defer source.Close()
	target, err := fsys.OpenFile(to, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o644)
	if err != nil {
		return err
	}
	size, err := source.Size()
	buffer := make([]byte, min(size, copyBytes))
	for pos := int64(0); pos < size && err == nil; pos += copyBytes {
		piece := buffer[:min(size-pos, copyBytes)]
		if _, err = source.ReadAt(piece, pos); err == nil {
			_, err = target.WriteAt(piece, pos)
		}
	}
	if err == nil {
		err = target.Sync()
	}
	return errors.Join(err, target.Close())
}

// writeUnwritten writes what was read from journal, write buffer and rescue file into the
// segments. What belongs to partitions that cannot be used goes into a new rescue file.
func (v *repairView) writeUnwritten() error {
	c := v.c
	var rescue wal.Rescue
	for i, m := range v.members {
		key := c.keyOf(m.partition)
		if v.partitions[i].Err != nil {
			rescue.Add(c.recovery, key, c.recovery.IsLost(key))
			continue
		}
		if err := v.writePartition(i); err != nil {
			return err
		}
	}
	if !v.salvaged {
		return nil
	}
	return rescue.Write(c.fs, c.dir)
}

// writePoints writes the checkpoint files, with what the logs have instead of damaged points.
func (v *repairView) writePoints(ctx context.Context) error {
	b := v.c.checkpoints
	for _, p := range v.partitions {
		points := b.get(p.Partition)
		if v.pointsBad[fileLogStart] && p.Err == nil {
			points.LogStart = p.LogStart
		}
		if v.pointsBad[fileHighWatermark] && p.Err == nil {
			points.HighWatermark = p.LogEnd
		}
		b.add(p.Partition, points)
	}
	b.content = [checkpointFiles][]byte{}
	return b.write(ctx, true)
}

// renameUnwritten renames journal and write buffer, whose contents are in the segments.
func (v *repairView) renameUnwritten(keep func(string) string) error {
	c := v.c
	for _, name := range []string{wal.JournalFile, wal.BufferFile} {
		if err := c.fs.Rename(filepath.Join(c.dir, name), keep(name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	// First make the new names durable: with a manifest that does not have the files in use,
	// the next opening would remove them.
	return c.fs.SyncDir(c.dir)
}

// writePartition writes what was read of a partition into its segments. If the partition is
// damaged, it also raises the recovery point: otherwise recovery would take the damage for the
// end of the log, and cut what follows.
func (v *repairView) writePartition(i int) error {
	m := v.members[i]
	o := v.options(m)
	if err := log.SettlePieces(o); err != nil {
		return err
	}
	if !v.partitions[i].Needed() {
		return nil
	}
	if err := log.Vouch(o); err != nil {
		return err
	}
	points := v.c.checkpoints.get(m.partition)
	points.RecoveryPoint = max(points.RecoveryPoint, v.partitions[i].LogEnd)
	v.c.checkpoints.add(m.partition, points)
	return nil
}

// writeDamaged calls writePartition for all damaged partitions.
func (v *repairView) writeDamaged(ctx context.Context) error {
	for i := range v.members {
		if v.partitions[i].Needed() {
			if err := v.writePartition(i); err != nil {
				return err
			}
		}
	}
	return v.writePoints(ctx)
}

// writeRescued writes what the rescue file has of damaged partitions into their segments and
// removes it from the file: the file has positions, which change when a segment is repaired.
func (v *repairView) writeRescued() (settled bool, err error) {
	for i, m := range v.members {
		if !v.partitions[i].Needed() || !v.c.recovery.IsRescued(v.c.keyOf(m.partition)) {
			continue
		}
		if err := log.SettlePieces(v.options(m)); err != nil {
			return false, err
		}
		if err := v.c.dropRescued(m.partition); err != nil {
			return false, err
		}
		settled = true
	}
	return settled, nil
}

// noteLost marks the topics that lose records in the manifest. When the store is opened, their
// ongoing transactions are aborted, so that none is committed in part, and the partitions
// begin a new leader epoch.
func (v *repairView) noteLost() error {
	var losing []topic.Partition
	for i := range v.partitions {
		if p := &v.partitions[i]; p.LostOffsets() > 0 || p.LostBytes() > 0 {
			losing = append(losing, p.Partition)
		}
	}
	if err := v.c.loseRecords(losing); err != nil {
		return err
	}
	_, transactions := v.c.manifest.find(topic.TransactionState)
	_, groups := v.c.manifest.find(topic.ConsumerOffsets)
	if !transactions && !groups {
		return nil
	}
	lost := map[string]bool{}
	for i := range v.partitions {
		lost[v.partitions[i].Partition.Topic] = lost[v.partitions[i].Partition.Topic] || v.partitions[i].LostOffsets() > 0
	}
	m, changed := v.c.manifest.withLost(func(t *manifestTopic) bool { return t.lost || lost[t.name] })
	if !changed {
		return nil
	}
	return v.c.commit(m)
}
