package fsck

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/vfs"
)

// readRecovery reads what journal, write buffer and rescue file have, also if they are
// damaged.
func (v *repairView) readRecovery() error {
	if v.Clean && !v.salvaged {
		return nil
	}
	if !v.salvaged { // otherwise it is not known which files are in use
		err := v.ReadRecovery(false)
		if err != nil && !wal.IsDamage(err) {
			return err
		}
		if err == nil {
			if v.Recovery.IsWhole() {
				return nil
			}
			if err := v.Recovery.Close(); err != nil {
				return err
			}
		}
		v.salvaged = true
	}
	r, damage, err := wal.Salvage(v.FS, v.Path, v.Manifest.InUse.State, len(v.files) > 0)
	if err != nil {
		return err
	}
	v.Recovery = r
	for _, d := range damage {
		v.find(d.File, d.Reason, d.Effect)
	}
	// If there is something in them, another program made the clean mark, which ignores these
	// files.
	v.Clean = v.Clean && r.IsEmpty()
	return nil
}

// replaceFiles keeps copies of the damaged files and replaces them. If it is interrupted, it
// is called again. The rescue file may then have something twice, which does no harm.
func (v *repairView) replaceFiles(ctx context.Context) error {
	stamp := v.now().UnixMilli()
	keep := func(name string) string {
		return filepath.Join(v.Path, fmt.Sprintf("%s.%d%s", name, stamp, datadir.KeptSuffix))
	}
	for i := range v.files {
		f := &v.files[i]
		name := filepath.Base(f.Path)
		_, err := v.FS.Stat(f.Path)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		f.Kept = keep(name)
		if name == wal.JournalFile || name == wal.BufferFile {
			continue // these are renamed
		}
		if err = errors.Join(err, vfs.Copy(datadir.Copying(v.FS, f.Path), f.Path, f.Kept)); err != nil {
			err = fmt.Errorf("keep a copy of %s: nothing was changed: %w", f.Path, vfs.NoSpace(err))
			for j := range v.files[:i+1] {
				err = errors.Join(err, datadir.RemoveFile(v.FS, keep(filepath.Base(v.files[j].Path))))
				v.files[j].Kept = ""
			}
			return err
		}
	}
	if err := v.FS.SyncDir(v.Path); err != nil {
		return err
	}
	if v.salvaged {
		if err := v.LoseAllRecords(); err != nil {
			return err
		}
	}
	for _, m := range v.members {
		if v.foreign[m.Key()] { // the journal does not decide where its log ends
			v.Refused.ForgetPartition(m)
		} else if stop, refused := v.RefusedStop(m); refused { // the new file of points must not outdate its entry
			v.Refused.Put(m, stop)
		}
	}
	if err := v.Refused.Write(v.FS, v.Path); err != nil {
		return err
	}
	if v.writesFirst() {
		if err := v.writeUnwritten(); err != nil {
			return err
		}
	}
	if err := v.writePoints(ctx); err != nil {
		return err
	}
	if v.damaged(checkpoint.CleanerFile) {
		if err := datadir.RemoveFile(v.FS, filepath.Join(v.Path, checkpoint.CleanerFile)); err != nil {
			return err
		}
	}
	m := v.Manifest
	if v.salvaged {
		if err := v.renameUnwritten(keep); err != nil {
			return err
		}
		m, _ = m.WithInUse(datadir.InUse{}).WithLost(func(*datadir.Topic) bool { return true })
		if !v.Clean {
			m = v.Behind(m)
		}
	}
	if !v.salvaged && !v.damaged(datadir.ManifestFile) {
		return nil
	}
	return m.Write(v.FS, v.Path)
}

// writeUnwritten writes what was read from journal, write buffer and rescue file into the
// segments. What belongs to partitions that cannot be used goes into a new rescue file.
func (v *repairView) writeUnwritten() error {
	var rescue wal.Rescue
	for i, m := range v.members {
		key := m.Key()
		if v.partitions[i].Err != nil {
			rescue.Add(v.Recovery, key, v.Recovery.IsLost(key))
			continue
		}
		if err := v.writePartition(i); err != nil {
			return err
		}
	}
	if !v.salvaged {
		return nil
	}
	return rescue.Write(v.FS, v.Path)
}

// writePoints writes the checkpoint files, with what the logs have instead of damaged points.
func (v *repairView) writePoints(ctx context.Context) error {
	b := v.Checkpoints
	for _, p := range v.partitions {
		points := b.Get(p.Partition)
		if v.damaged(checkpoint.LogStartFile) && p.Err == nil {
			points.LogStart = p.LogStart
			if s := v.Source(v.Manifest.StoredPartition(p.Partition)); s.Gaps.OwnTier { // it may start before its first segment
				epochs, err := s.ReadEpochs()
				if err != nil {
					return err
				}
				points.LogStart, points.Listed = s.Start(p.LogStart, epochs.Entries), true
			}
		}
		if v.damaged(checkpoint.HighWatermarkFile) && p.Err == nil {
			points.HighWatermark = p.LogEnd
		}
		b.Add(p.Partition, points)
	}
	return b.Rewrite(ctx)
}

// renameUnwritten renames journal and write buffer, whose contents are in the segments.
func (v *repairView) renameUnwritten(keep func(string) string) error {
	for _, name := range []string{wal.JournalFile, wal.BufferFile} {
		if err := v.FS.Rename(filepath.Join(v.Path, name), keep(name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	// First make the new names durable: with a manifest that does not have the files in use,
	// the next opening would remove them.
	return v.FS.SyncDir(v.Path)
}

// writePartition writes what was read of a partition into its segments. If the partition is
// damaged, it also raises the recovery point: otherwise recovery would take the damage for the
// end of the log, and cut what follows.
func (v *repairView) writePartition(i int) error {
	m := v.members[i]
	o := v.partition(m)
	if err := o.Settle(); err != nil {
		return err
	}
	// An entry among the refused partitions already shows where the log ends, and another point would outdate it.
	stop, refused := v.RefusedStop(m)
	if !v.partitions[i].Needed() || refused && (stop.Clean || stop.Journaled || stop.End > v.partitions[i].LogEnd) {
		return nil
	}
	if err := o.Harden(); err != nil {
		return err
	}
	if err := o.Vouch(); err != nil {
		return err
	}
	points := v.Checkpoints.Get(m.Partition)
	points.RecoveryPoint = max(points.RecoveryPoint, v.partitions[i].LogEnd)
	v.Checkpoints.Add(m.Partition, points)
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
		if !v.partitions[i].Needed() || !v.Recovery.IsRescued(m.Key()) {
			continue
		}
		if err := errors.Join(v.keepRefused(), v.partition(m).Settle()); err != nil {
			return false, err
		}
		if err := wal.DropRescued(v.FS, v.Path, m.Key()); err != nil {
			return false, err
		}
		settled = true
	}
	return settled, nil
}

// noteLost marks the topics that lose records in the manifest. When the store is opened, their
// ongoing transactions are aborted, so that none is committed in part, and the partitions
// begin a new leader epoch. The store also begins a new history in its bucket.
func (v *repairView) noteLost() error {
	var losing []topic.Partition
	m, lost := v.Manifest, map[string]bool{}
	for i := range v.partitions {
		p := &v.partitions[i]
		givesUp := p.LostOffsets() > 0 || p.LostBytes() > 0
		if givesUp {
			m = v.Behind(m)
		}
		if givesUp || slices.ContainsFunc(p.Steps, usesBucket) {
			losing = append(losing, p.Partition)
		}
		lost[p.Partition.Topic] = lost[p.Partition.Topic] || p.LostOffsets() > 0
	}
	if err := v.LoseRecords(losing); err != nil {
		return err
	}
	_, transactions := m.Find(topic.TransactionState)
	_, groups := m.Find(topic.ConsumerOffsets)
	marked, changed := m.WithLost(func(t *datadir.Topic) bool { return t.Lost || lost[t.Name] })
	if changed && (transactions || groups) {
		m = marked
	}
	if m == v.Manifest {
		return nil
	}
	return m.Write(v.FS, v.Path)
}
