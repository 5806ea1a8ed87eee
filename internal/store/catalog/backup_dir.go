package catalog

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/oncelog/oncelog/internal/partition/layout"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/store/kraft"
	"github.com/oncelog/oncelog/internal/tier"
	"github.com/oncelog/oncelog/internal/vfs"
)

// backupDir is the directory that a backup or a restore is written to. A new directory gets its name
// only when the copy is complete and durable. An existing one may be a mount point, so it is filled where
// it is, and keeps its owner and its group. Until the end both have a manifest that marks them as incomplete.
type backupDir struct {
	fs     vfs.FS
	source string      // the data directory; "" if that is on another node
	mode   fs.FileMode // of a new directory
	// member is set if the copy is written as a member of a cluster, which needs its own manifest. Then
	// datadir.ReceivingFile marks it as incomplete.
	member bool
	// restores is set if the copy becomes a data directory. That may have other files, such as the properties, and
	// the store of a broker that was started too early. The target of a backup must be empty.
	restores bool

	path    string
	partial string        // the directory that is written; path, if that existed
	inPlace bool          // path existed
	found   []fs.DirEntry // in path, if that existed
	lock    *datadir.Lock // on partial
}

// privateMode is that of a copy whose store is elsewhere. The permissions of that store are unknown.
const privateMode = 0o700

// PartialSuffix ends the name of the directory that a snapshot is written to if its target does not
// exist. It is renamed when the snapshot is complete and durable.
const PartialSuffix = ".partial"

// ErrSnapshotTarget: a snapshot cannot be written to the requested directory. The text has the
// reason, and what to do.
var ErrSnapshotTarget = errors.New("oncelog: no place for a snapshot")

// WriteCopy makes a new directory as Snapshot does, for a store that is elsewhere. write fills the
// locked directory partial.
func WriteCopy(fsys vfs.FS, dir string, write func(partial string, lock *datadir.Lock) error) error {
	d := &backupDir{fs: fsys, mode: privateMode, member: true}
	return d.create("a node", dir, func() error {
		if err := write(d.partial, d.lock); err != nil {
			return err
		}
		return d.beginHistory()
	})
}

// CopyMember makes a new directory as Snapshot does, from the files of a locked member at rest. It copies them as
// they are, and then calls detach, which must make the locked directory partial a plain store.
func CopyMember(ctx context.Context, fsys vfs.FS, from, to string, detach func(partial string, lock *datadir.Lock) error) error {
	d := &backupDir{fs: fsys, source: from}
	return d.create(from, to, func() error {
		if err := copyMemberFiles(ctx, fsys, from, d.partial); err != nil {
			return err
		}
		if err := detach(d.partial, d.lock); err != nil {
			return err
		}
		return d.beginHistory()
	})
}

// beginHistory gives the detached copy of a member a history of its own in the bucket, as a snapshot has. With the
// history of its cluster, the copy would take the later restore points of that cluster for a loss of its own.
func (d *backupDir) beginHistory() error {
	shared, err := datadir.ReadManifest(d.fs, d.partial)
	if err != nil {
		return err
	}
	if shared.Properties[tier.Property] == "" {
		return nil
	}
	return tier.ForCopy(shared).Write(d.fs, d.partial)
}

// copyMemberFiles copies the manifest last, because the copy counts as incomplete until then.
func copyMemberFiles(ctx context.Context, fsys vfs.FS, from, to string) error {
	entries, err := fsys.ReadDir(from)
	if err != nil {
		return err
	}
	for _, e := range entries {
		name := e.Name()
		old, copied := filepath.Join(from, name), filepath.Join(to, name)
		_, notPartition := topic.ParseDir(name)
		known := layout.Root.Find(name)
		skipped := name == datadir.ManifestFile || known.Backup == layout.Omitted || strings.HasSuffix(name, layout.TempSuffix)
		switch {
		case skipped:
		case e.Type().IsRegular():
			err = vfs.Copy(datadir.Copying(fsys, old), old, copied)
		case known.Keeper == layout.ByNode || notPartition == nil || datadir.IsReplaced(name):
			_, err = copyTree(ctx, datadir.Copying(fsys, old), old, copied)
		}
		if err != nil {
			return err
		}
	}
	if err := fsys.SyncDir(to); err != nil {
		return err
	}
	old, copied := filepath.Join(from, datadir.ManifestFile), filepath.Join(to, datadir.ManifestFile)
	manifest, err := vfs.ReadFile(fsys, old, datadir.RootFileMax)
	if errors.Is(err, fs.ErrNotExist) {
		return datadir.RemoveFile(fsys, copied)
	}
	if err != nil {
		return err
	}
	return vfs.Replace(datadir.Copying(fsys, old), copied, manifest)
}

// create reserves a directory, calls write to fill it, and gives it its name.
func (d *backupDir) create(from, dir string, write func() error) error {
	target, err := vfs.Resolve(d.fs, dir)
	if err == nil && dir == "" { // it would be the working directory
		err = errors.New("its name is empty")
	}
	if err != nil {
		return fmt.Errorf("copy %s to %s: %w: %w; name a new directory", from, dir, ErrSnapshotTarget, err)
	}
	d.path, d.partial = target, target+PartialSuffix
	err = d.reserve()
	if err == nil {
		if err = d.begin(); err == nil {
			err = write()
		}
		if err == nil {
			err = d.publish()
		}
		if err != nil {
			err = errors.Join(err, d.discard())
		}
	}
	if err != nil {
		advice := ""
		err = vfs.NoSpace(err)
		if vfs.IsFull(err) {
			advice = fmt.Sprintf("; the device of %s is full: make room, or copy to another one", d.path)
		}
		return fmt.Errorf("copy %s to %s: %w%s", from, d.path, err, advice)
	}
	return nil
}

// checkSource takes the group's permissions from the data directory, and refuses a target inside of it.
func (d *backupDir) checkSource() error {
	if d.source == "" {
		return nil
	}
	inside, err := vfs.Contains(d.fs, d.source, d.path)
	if err != nil {
		return err
	}
	if inside {
		return fmt.Errorf("%w: it would lie in the data directory itself; name a directory elsewhere", ErrSnapshotTarget)
	}
	info, err := d.fs.Stat(d.source)
	if err == nil {
		d.mode = info.Mode().Perm()&^vfs.OthersAccess | 0o700 // the copy must be writable
	}
	return err
}

// reserve creates the directory that the copy is written to, and locks it.
func (d *backupDir) reserve() error {
	fsys := d.fs
	if err := d.checkSource(); err != nil {
		return err
	}
	switch _, err := fsys.ReadDir(d.path); {
	case err == nil:
		return d.takeExisting()
	case !errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("%w: %w; name a new directory", ErrSnapshotTarget, err)
	}
	err := fsys.Mkdir(d.partial, d.mode)
	switch made := err == nil; {
	case made || errors.Is(err, fs.ErrExist):
		err = d.take(made)
	case errors.Is(err, fs.ErrNotExist):
		err = fmt.Errorf("%w: %w; make its parent directory first", ErrSnapshotTarget, err)
	}
	return err
}

// takeExisting locks a target that exists, if checkVacant allows it.
func (d *backupDir) takeExisting() error {
	d.partial, d.inPlace = d.path, true
	if err := d.checkVacant(); err != nil { // before the lock, so that a store gets no lock file
		return err
	}
	lock, err := datadir.LockDir(d.fs, d.path)
	if errors.Is(err, vfs.ErrLocked) {
		return fmt.Errorf("%w: another process is using the directory: %w", ErrSnapshotTarget, err)
	} else if err != nil {
		return err
	}
	if err := d.checkVacant(); err != nil {
		return errors.Join(err, lock.Undo())
	}
	// The copy is a new store, also where it replaces an incomplete or unused one.
	if err := vfs.CloseNew(d.fs, d.path, datadir.LockFile, func(fs.DirEntry) bool { return false }); err != nil {
		return errors.Join(err, lock.Undo())
	}
	d.lock = lock
	return nil
}

// begin marks the directory as incomplete, and removes what an earlier attempt or an unused store has left.
func (d *backupDir) begin() error {
	err := datadir.MarkIncomplete(d.fs, d.partial)
	if err == nil && d.inPlace {
		err = removeStoreEntries(d.fs, d.partial)
	}
	if err == nil && d.member {
		err = datadir.MarkReceiving(d.fs, d.partial)
	}
	return err
}

// take locks the directory that the copy is written to. If several snapshots have the same
// target, the first one that locks it continues, whichever created it.
func (d *backupDir) take(made bool) error {
	lock, err := datadir.LockDir(d.fs, d.partial)
	if errors.Is(err, vfs.ErrLocked) {
		return fmt.Errorf("%w: another snapshot is being written there: %w", ErrSnapshotTarget, err)
	}
	if errors.Is(err, fs.ErrNotExist) {
		return d.overtaken(err)
	}
	if err != nil && made {
		return errors.Join(err, removeTree(d.fs, d.partial))
	}
	if err != nil {
		return err
	}
	if !made {
		entries, err := d.fs.ReadDir(d.partial)
		if err == nil && slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return e.Name() != datadir.LockFile }) {
			err = fmt.Errorf("%w: %s is there, left by a backup or a restore that was killed; it is incomplete: remove it",
				ErrSnapshotTarget, d.partial)
		}
		if err != nil {
			return errors.Join(err, lock.Undo())
		}
	}
	d.lock = lock
	return nil
}

// overtaken returns the error of a snapshot whose target has the copy of another one.
func (d *backupDir) overtaken(err error) error {
	return fmt.Errorf("%w: another snapshot was written there meanwhile: %w; name a new directory", ErrSnapshotTarget, err)
}

// discard removes what a failed snapshot has written.
func (d *backupDir) discard() (err error) {
	switch {
	case d.inPlace && d.lock == nil: // it is complete, and another process may have opened it
		return nil
	case d.inPlace:
		err = errors.Join(d.removeCopiedFiles(), clearStore(d.fs, d.partial), d.lock.Undo())
	case d.lock != nil:
		err = d.lock.Release()
		fallthrough
	default:
		// The partitions go before the manifest, so that an interruption leaves no store with some of them.
		_ = clearStore(d.fs, d.partial) // removeTree meets its errors again
		err = errors.Join(err, removeTree(d.fs, d.partial))
	}
	if err != nil {
		return fmt.Errorf("remove the incomplete copy from %s: %w", d.partial, err)
	}
	return nil
}

// publish unlocks the complete copy, and renames it to its target.
func (d *backupDir) publish() error {
	if d.inPlace {
		if err := d.fs.SyncDir(d.path); err != nil {
			return err
		}
		if err := syncNameOf(d.fs, d.path); err != nil {
			return err
		}
	}
	err := d.lock.Release()
	if d.lock = nil; d.inPlace {
		return err
	}
	if err == nil {
		err = d.fs.Rename(d.partial, d.path)
	}
	if errors.Is(err, fs.ErrExist) {
		return d.overtaken(err)
	}
	if err != nil {
		return err
	}
	if err = d.fs.SyncDir(filepath.Dir(d.path)); err != nil {
		d.partial = d.path // a crash may undo the rename, so the copy is removed
	}
	return err
}

// The functions below decide which existing directories a copy may fill, and which of their entries belong to a store.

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
var emptyEntries = append([]string{datadir.LockFile, datadir.ManifestFile + ".tmp"}, vfs.VolumeEntries...)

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
		if name != kraft.ClusterProperty && name != datadir.RevisionProperty && name != datadir.SafeguardsProperty {
			return false
		}
	}
	return !m.IsMember() && len(m.Topics) == 0 && len(m.Deletions) == 0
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
