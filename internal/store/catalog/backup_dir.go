package catalog

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/vfs"
)

// PartialSuffix ends the name of the directory that a snapshot is written to if its target does not
// exist. It is renamed when the snapshot is complete and durable.
const PartialSuffix = ".partial"

// ErrSnapshotTarget: a snapshot cannot be written to the requested directory. The text has the
// reason, and what to do.
var ErrSnapshotTarget = errors.New("catalog: no place for a snapshot")

// backupDir is the directory that a backup or a restore is written to. A new directory gets its name
// only when the copy is complete and durable. An existing one may be a mount point, so it is filled where
// it is, and keeps its owner and permissions. Until the end both have a manifest that marks them as incomplete.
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

// WriteCopy makes a new directory as Snapshot does, for a store that is elsewhere. write fills the
// locked directory partial.
func WriteCopy(fsys vfs.FS, dir string, write func(partial string, lock *datadir.Lock) error) error {
	d := &backupDir{fs: fsys, mode: 0o755, member: true}
	return d.create("a node", dir, func() error { return write(d.partial, d.lock) })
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

// checkSource takes the mode of the data directory, and refuses a target inside of it.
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
		d.mode = info.Mode().Perm() | 0o700 // the copy must be writable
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
