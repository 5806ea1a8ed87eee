package replica

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"syscall"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/fsck"
	"github.com/oncelog/oncelog/internal/store/catalog"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/vfs"
)

// This file has what a detach needs for a member that may be the last one of its cluster. No Replica may be open.

// CorrectManifest corrects a single wrong bit in the manifest. While there are other nodes, a copy does that.
func (d *Dir) CorrectManifest() error { return fsck.CorrectManifest(d.fs, d.path) }

// RollBack undoes a Copy or Heal that has left some partitions ahead of the others, and reports whether it has done
// so. It can be interrupted and called again. canApply reports whether the node's log has the committed entries
// after one index up to another. If those bring the partitions to one instant, nothing is undone.
func (d *Dir) RollBack(ctx context.Context, canApply func(after, upTo uint64) bool) (undone bool, err error) {
	t, err := datadir.ReadTransit(d.fs, d.path)
	if err != nil {
		return false, err
	}
	root := datadir.Read(d.fs, d.path, "")
	if err := root.Flaws.Unreadable(); err != nil {
		return false, err
	}
	intact := t.Goal != nil && root.Manifest.IsMember() && root.Flaws.Of(datadir.AppliedFile) == nil
	if t.Point == nil {
		if !intact {
			return false, nil
		}
		if reached, _ := root.Compare(t.Goal); reached { // only the last steps of a copy are missing
			root.Checkpoints.SetApplied(0, true)
		}
		return false, root.Checkpoints.Write(ctx, false)
	}
	if intact && !root.Checkpoints.Incomplete() && !hasNewGap(root, t.Point) && canApply(root.Checkpoints.Applied(), t.Goal.Index) {
		return false, datadir.RemoveRollbackPoint(d.fs, d.path)
	}
	return true, root.RollBack(ctx, t.Point)
}

// hasNewGap reports whether a partition lacks entries that did not at the rollback point.
func hasNewGap(root, point *datadir.Dir) bool {
	for _, tp := range root.Checkpoints.Damaged() {
		if root.Checkpoints.Damage(tp) == datadir.Behind && point.Checkpoints.Damage(tp) != datadir.Behind {
			return true
		}
	}
	return false
}

// Torn returns a sentence for each reason why a detached store may have parts of transactions.
func (d *Dir) Torn() ([]string, error) { return datadir.ReadTorn(d.fs, d.path) }

// Backup copies the files of a member into a new directory, as Store.Snapshot writes one. detach must make that
// directory a plain store.
func (d *Dir) Backup(ctx context.Context, to string, detach func(*Dir) error) error {
	return catalog.CopyMember(ctx, d.fs, d.path, to, func(partial string, lock *datadir.Lock) error {
		return detach(&Dir{path: partial, options: d.options, fs: d.fs, lock: lock})
	})
}

// BackupDir locks a directory and calls Backup. A failing disk or a snapshot may be mounted read-only, where no lock
// can be taken. It is then enough that no node has the lock before or after the files are copied.
//
// Errors: those of OpenDir and Backup.
func BackupDir(ctx context.Context, dir, to string, o oncelog.Options, detach func(*Dir) error) error {
	d, err := OpenDir(dir, o)
	if err == nil {
		return errors.Join(d.Backup(ctx, to, detach), d.Close())
	}
	if !errors.Is(err, syscall.EROFS) {
		return err
	}
	d = &Dir{path: dir, options: o, fs: o.FS}
	if d.fs == nil {
		d.fs = vfs.Machine()
	}
	if err := d.checkUnused(); err != nil {
		return err
	}
	return d.Backup(ctx, to, func(copied *Dir) error {
		if err := d.checkUnused(); err != nil {
			return err
		}
		return detach(copied)
	})
}

// checkUnused returns an oncelog.ErrLocked if a process has the lock of the directory.
func (d *Dir) checkUnused() error {
	if holder := vfs.Holder(d.fs, filepath.Join(d.path, datadir.LockFile)); holder != "" {
		return fmt.Errorf("%w: %s is in use by %s", oncelog.ErrLocked, d.path, holder)
	}
	return nil
}
