package datadir

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"regexp"
	"slices"

	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/vfs"
)

// strayName returns a name for the directory of a partition that Kafka and all releases ignore.
func strayName(tp topic.Partition, unique string) string {
	const nameMax = 255
	suffix := fmt.Sprintf("-%d.%s-stray", tp.Index, unique)
	return tp.Topic[:min(len(tp.Topic), nameMax-len(suffix))] + suffix
}

// ReplacedName returns the name of a partition's directory while only the rollback point needs it. That name is
// <topic>-<partition>.replaced<topic id, hex>-stray.
func ReplacedName(m StoredPartition) string {
	return strayName(m.Partition, fmt.Sprintf("replaced%x", m.Key().Topic))
}

var replacedName = regexp.MustCompile(`-\d+\.replaced[0-9a-f]{32}-stray$`)

// IsReplaced reports whether an entry at the root has a ReplacedName.
func IsReplaced(name string) bool { return replacedName.MatchString(name) }

// CopiedPattern matches the directories of an unfinished copy that RollBack has taken out of the store.
const CopiedPattern = "*.copied*-stray"

// RollBack returns a locked member at rest to its rollback point, and ends its transit. The next opening cuts the
// partitions at their old ends, as after a crash. If RollBack is interrupted, call it again.
func (d *Dir) RollBack(ctx context.Context, point *Dir) error {
	if err := RemoveFile(d.FS, filepath.Join(d.Path, checkpoint.CleanShutdownFile)); err != nil {
		return err
	}
	replaced, err := d.listReplaced(point)
	if err != nil {
		return err
	}
	// The points come first, because their damage depends on which partitions are still replaced.
	if err := d.restorePoints(ctx, point, replaced); err != nil {
		return err
	}
	if err := d.restorePartitions(point, replaced); err != nil {
		return err
	}
	m := *point.Manifest
	m.IDs.End = max(m.IDs.End, d.Manifest.IDs.End) // producers may have got the later ones
	if point.Manifest.IDs == (IDRange{}) {
		m.IDs.First = d.Manifest.IDs.First
	}
	if err := m.Write(d.FS, d.Path); err != nil {
		return err
	}
	return RemoveGoal(d.FS, d.Path)
}

// listReplaced returns the partitions of the rollback point that have their ReplacedName.
func (d *Dir) listReplaced(point *Dir) (list []topic.Partition, err error) {
	for _, t := range point.Manifest.Topics {
		for i := range t.Partitions {
			m := StoredPartition{Partition: topic.Partition{Topic: t.Name, Index: i}, Topic: t}
			has, err := HasReplaced(d.FS, d.Path, m)
			if err != nil {
				return nil, err
			}
			if has {
				list = append(list, m.Partition)
			}
		}
	}
	return list, nil
}

// restorePoints writes the points of the rollback point. A partition that keeps its files also keeps the damage
// that was found or repaired in them since.
func (d *Dir) restorePoints(ctx context.Context, point *Dir, replaced []topic.Partition) error {
	old := point.Checkpoints
	known := d.Manifest.IsMember() && d.Flaws.Of(AppliedFile) == nil
	for tp := range old.Points {
		if !known || slices.Contains(replaced, tp) || old.Damage(tp) == Behind {
			continue
		}
		switch d.Checkpoints.Damage(tp) {
		case Sound:
			old.Verified(tp)
		case Corrupt:
			old.AddDamage(tp, Corrupt)
		}
	}
	old.SetApplied(0, true)
	if err := vfs.Replace(d.FS, filepath.Join(d.Path, AppliedFile), old.renderAppliedLocked()); err != nil {
		return err
	}
	cleaned := slices.Concat(slices.Collect(maps.Keys(d.Checkpoints.cleaned)), slices.Collect(maps.Keys(old.cleaned)))
	slices.SortFunc(cleaned, topic.Partition.Compare)
	for _, tp := range cleaned {
		if err := errors.Join(ctx.Err(), d.Checkpoints.SetCleaned(tp, old.Cleaned(tp), nil)); err != nil {
			return err
		}
	}
	return nil
}

// restorePartitions sets the partitions aside that the copy has brought, and puts the replaced ones back.
func (d *Dir) restorePartitions(point *Dir, replaced []topic.Partition) error {
	present, _, err := d.List(ListOptions{})
	if err != nil {
		return err
	}
	for _, p := range present {
		i, listed := point.Manifest.Find(p.Partition.Topic)
		isOld := listed && p.Partition.Index < point.Manifest.Topics[i].Partitions
		if p.Unrelated || (isOld && !slices.Contains(replaced, p.Partition)) {
			continue
		}
		if err := d.keepCopied(p.Partition); err != nil {
			return err
		}
	}
	if err := d.FS.SyncDir(d.Path); err != nil {
		return err
	}
	for _, tp := range replaced {
		from := filepath.Join(d.Path, ReplacedName(point.Manifest.StoredPartition(tp)))
		if err := d.FS.Rename(from, filepath.Join(d.Path, tp.String())); err != nil {
			return err
		}
	}
	return d.FS.SyncDir(d.Path)
}

// keepCopied gives a partition a name that matches CopiedPattern, and that no earlier rollback has used.
func (d *Dir) keepCopied(tp topic.Partition) error {
	for n := 1; ; n++ {
		kept := filepath.Join(d.Path, strayName(tp, fmt.Sprint("copied", n)))
		_, err := d.FS.Stat(kept)
		if errors.Is(err, fs.ErrNotExist) {
			return d.FS.Rename(filepath.Join(d.Path, tp.String()), kept)
		}
		if err != nil {
			return err
		}
	}
}

// HasReplaced reports whether a directory has the ReplacedName of a partition.
func HasReplaced(fsys vfs.FS, dir string, m StoredPartition) (bool, error) {
	_, err := fsys.Stat(filepath.Join(dir, ReplacedName(m)))
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}
