package catalog

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/oncelog/oncelog/internal/partition/layout"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/store/kraft"
	"github.com/oncelog/oncelog/internal/vfs"
)

// This file decides which existing directories a copy may fill, and which of their entries belong to a store.

// hasData reports whether an entry at the root has records, or the identity of a node.
func hasData(fsys vfs.FS, dir string, e fs.DirEntry) bool {
	if _, err := topic.ParseDir(e.Name()); err == nil && !e.Type().IsRegular() {
		var p datadir.PartitionDir // a directory such as backup-1 may be something else
		return p.Look(fsys, filepath.Join(dir, e.Name())) != nil || !p.Unrelated
	}
	_, future := datadir.ParseFuture(e.Name())
	return (future && e.IsDir()) || layout.Root.Find(e.Name()).Restore == layout.Refuses || datadir.IsReplaced(e.Name())
}

// isRunFile reports whether a store may leave an entry at the root even if it never had a topic.
func isRunFile(e fs.DirEntry) bool {
	return layout.Root.Find(e.Name()).Restore == layout.Removes || layout.Root.IsUnfinished(e.Name())
}

// emptyEntries are those that an empty directory can have: what file systems put on a new volume, and what a copy
// creates before it has marked the directory as incomplete.
var emptyEntries = []string{"lost+found", ".snapshot", ".zfs", datadir.LockFile, datadir.ManifestFile + ".tmp"}

// checkVacant returns an error unless the target is empty, or has an incomplete copy. For a restore it is enough
// that Open would find no topic, user or setting there.
func (d *backupDir) checkVacant() error {
	entries, err := d.fs.ReadDir(d.path)
	if err != nil {
		return err
	}
	d.found = entries
	other := slices.IndexFunc(entries, func(e fs.DirEntry) bool { return !slices.Contains(emptyEntries, e.Name()) })
	m, err := datadir.ReadManifest(d.fs, d.path)
	switch {
	case errors.Is(err, datadir.ErrIncomplete):
	case err == nil && wasReceiving(m, entries):
	case other >= 0 && !d.restores:
		return fmt.Errorf("%w: the directory is not empty; name a new one (it has %s)", ErrSnapshotTarget, entries[other].Name())
	case err != nil:
		return fmt.Errorf("%w: the directory is not empty; name a new one (%v)", ErrSnapshotTarget, err)
	case !isUnused(m) || slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return hasData(d.fs, d.path, e) }):
		return fmt.Errorf("%w: the directory is not empty; name a new one", ErrSnapshotTarget)
	}
	for _, e := range entries {
		if !hasData(d.fs, d.path, e) && !isRunFile(e) && e.Name() != datadir.LockFile && d.wouldReplace(e.Name()) {
			return fmt.Errorf("%w: the copy would replace the file %s there; name a new directory", ErrSnapshotTarget, e.Name())
		}
	}
	return nil
}

// wasReceiving reports whether a directory has an interrupted backup of a running node, and nothing else. The mark
// alone does not prove that, because the backup may be complete, or a node or a store may have used the directory since.
func wasReceiving(m *datadir.Manifest, entries []fs.DirEntry) bool {
	has := func(name string) bool {
		return slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return e.Name() == name })
	}
	isOfNode := has(datadir.NodeFile) || has(datadir.DetachingFile) || has(datadir.RaftDir)
	return has(datadir.ReceivingFile) && !isOfNode && (m.IsMember() || isUnused(m))
}

// isUnused reports whether a manifest has no more than a broker records when it starts in an empty directory.
func isUnused(m *datadir.Manifest) bool {
	for name := range m.Properties {
		if name != kraft.ClusterProperty && name != datadir.RevisionProperty {
			return false
		}
	}
	return !m.IsMember() && len(m.Topics) == 0 && len(m.Deletions) == 0
}

// wouldReplace reports whether the source has a file with the name of an entry of the target, and with other content.
func (d *backupDir) wouldReplace(name string) bool {
	if d.source == "" {
		return false
	}
	if info, err := d.fs.Stat(filepath.Join(d.source, name)); errors.Is(err, fs.ErrNotExist) || err == nil && !info.Mode().IsRegular() {
		return false
	}
	ours, err := vfs.ReadFile(d.fs, filepath.Join(d.source, name), datadir.RootFileMax)
	theirs, other := vfs.ReadFile(d.fs, filepath.Join(d.path, name), datadir.RootFileMax)
	return err != nil || other != nil || !bytes.Equal(ours, theirs)
}

// removeCopiedFiles removes the files at the root that a backup has taken from its source without knowing them, so
// that the next attempt finds the target empty.
func (d *backupDir) removeCopiedFiles() error {
	if d.source == "" {
		return nil
	}
	entries, err := d.fs.ReadDir(d.path)
	for _, e := range entries {
		name := e.Name()
		wasThere := slices.ContainsFunc(d.found, func(old fs.DirEntry) bool { return old.Name() == name })
		if wasThere || !e.Type().IsRegular() || isRunFile(e) || hasData(d.fs, d.path, e) || name == datadir.LockFile {
			continue
		}
		if _, missing := d.fs.Stat(filepath.Join(d.source, name)); missing == nil {
			err = errors.Join(err, d.fs.Remove(filepath.Join(d.path, name)))
		}
	}
	return err
}

// removeStoreEntries durably removes the files of a store from a directory, except for its manifest and its lock.
func removeStoreEntries(fsys vfs.FS, dir string) error {
	entries, err := fsys.ReadDir(dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		switch path := filepath.Join(dir, e.Name()); {
		case e.Name() == datadir.ManifestFile || !hasData(fsys, dir, e) && !isRunFile(e):
		case e.IsDir():
			err = removeTree(fsys, path)
		default:
			err = fsys.Remove(path)
		}
		if err != nil {
			return err
		}
	}
	return fsys.SyncDir(dir)
}

// clearStore removes a copy from a directory. The manifest goes last, and marks it as incomplete until then.
func clearStore(fsys vfs.FS, dir string) error {
	if m, err := datadir.ReadManifest(fsys, dir); err == nil && (len(m.Topics) > 0 || m.IsMember()) {
		_ = datadir.MarkIncomplete(fsys, dir) // on a full disk the real manifest stays, and names what is missing
	}
	if err := removeStoreEntries(fsys, dir); err != nil {
		return err
	}
	if err := fsys.Remove(filepath.Join(dir, datadir.ManifestFile)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// syncNameOf makes the name of a directory durable, which its creator may not have done.
func syncNameOf(fsys vfs.FS, dir string) error {
	err := fsys.SyncDir(filepath.Dir(dir))
	if errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.EROFS) || errors.Is(err, syscall.EINVAL) {
		return nil // it is a mount point, or another user has created it
	}
	return err
}
