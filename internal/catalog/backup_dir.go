package catalog

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"github.com/oncelog/oncelog/internal/datadir"
	"github.com/oncelog/oncelog/internal/segment"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
)

// PartialSuffix ends the name of the directory that a snapshot is written to. It is renamed
// when the snapshot is complete and durable.
const PartialSuffix = ".partial"

// ErrSnapshotTarget: a snapshot cannot be written to the requested directory. The text has the
// reason, and what to do.
var ErrSnapshotTarget = errors.New("catalog: no place for a snapshot")

// WriteCopy makes a new directory as Snapshot does, for a store that is elsewhere. write fills the
// locked directory partial.
func WriteCopy(fsys vfs.FS, dir string, write func(partial string, lock *datadir.Lock) error) error {
	s := &snapshot{fs: fsys, mode: 0o755}
	return s.run("a node", dir, func() error { return write(s.partial, s.lock) })
}

// run reserves a directory, lets write fill it, and gives it its name.
func (s *snapshot) run(from, dir string, write func() error) error {
	target, err := vfs.Resolve(s.fs, dir)
	if err == nil && dir == "" { // it would be the working directory
		err = errors.New("its name is empty")
	}
	if err != nil {
		return fmt.Errorf("copy %s to %s: %w: %w; name a new directory", from, dir, ErrSnapshotTarget, err)
	}
	s.dir, s.partial = target, target+PartialSuffix
	err = s.reserve()
	if err == nil {
		err = write()
		if err == nil {
			err = s.publish()
		}
		if err != nil {
			err = errors.Join(err, s.discard())
		}
	}
	if err != nil {
		advice := ""
		if !errors.Is(err, log.ErrNoSpace) {
			err = segment.NoSpace(err)
		}
		if errors.Is(err, log.ErrNoSpace) {
			advice = fmt.Sprintf("; the device of %s is full: make room, or copy to another one", s.dir)
		}
		return fmt.Errorf("copy %s to %s: %w%s", from, s.dir, err, advice)
	}
	return nil
}

// checkSource takes the mode of the data directory, and refuses a target inside of it.
func (s *snapshot) checkSource() error {
	if s.c == nil {
		return nil
	}
	source, err := vfs.Resolve(s.fs, s.c.dir)
	if err != nil {
		return err
	}
	if inside, err := filepath.Rel(source, s.dir); err == nil && inside != ".." && !strings.HasPrefix(inside, ".."+string(filepath.Separator)) {
		return fmt.Errorf("%w: it would lie in the data directory itself; name a directory elsewhere", ErrSnapshotTarget)
	}
	return s.takeMode(source)
}

// reserve creates the directory that the copy is written to, and locks it.
func (s *snapshot) reserve() error {
	fsys := s.fs
	if err := s.checkSource(); err != nil {
		return err
	}
	entries, err := fsys.ReadDir(s.dir)
	switch {
	case err == nil && len(entries) > 0:
		return fmt.Errorf("%w: the directory is not empty; name a new one", ErrSnapshotTarget)
	case err == nil:
		if err := s.takeMode(s.dir); err != nil {
			return err
		}
		if err := fsys.Remove(s.dir); err != nil { // this also shows whether it can be replaced
			return fmt.Errorf("%w: %w; name a new directory", ErrSnapshotTarget, err)
		}
		s.replaced = true
	case !errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("%w: %w; name a new directory", ErrSnapshotTarget, err)
	}
	err = fsys.Mkdir(s.partial, s.mode)
	switch made := err == nil; {
	case made || errors.Is(err, fs.ErrExist):
		err = s.take(made)
	case errors.Is(err, fs.ErrNotExist):
		err = fmt.Errorf("%w: %w; make its parent directory first", ErrSnapshotTarget, err)
	}
	if err != nil {
		return errors.Join(err, s.restore())
	}
	return nil
}

// take locks the directory that the copy is written to. If several snapshots have the same
// target, the first one that locks it continues, whichever created it.
func (s *snapshot) take(made bool) error {
	lock, err := datadir.LockDir(s.fs, s.partial)
	if errors.Is(err, vfs.ErrLocked) {
		return fmt.Errorf("%w: another snapshot is being written there: %w", ErrSnapshotTarget, err)
	}
	if errors.Is(err, fs.ErrNotExist) {
		return s.overtaken(err)
	}
	if err != nil && made {
		return errors.Join(err, removeTree(s.fs, s.partial))
	}
	if err != nil {
		return err
	}
	if !made {
		entries, err := s.fs.ReadDir(s.partial)
		if err == nil && slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return e.Name() != datadir.LockFile }) {
			err = fmt.Errorf("%w: %s is there, left by a snapshot that was killed; it is incomplete: remove it", ErrSnapshotTarget, s.partial)
		}
		if err != nil {
			return errors.Join(err, lock.Undo())
		}
	}
	s.lock = lock
	return nil
}

// overtaken returns the error of a snapshot whose target has the copy of another one.
func (s *snapshot) overtaken(err error) error {
	return fmt.Errorf("%w: another snapshot was written there meanwhile: %w; name a new directory", ErrSnapshotTarget, err)
}

// restore creates the empty directory again that reserve removed.
func (s *snapshot) restore() error {
	if !s.replaced {
		return nil
	}
	return s.fs.Mkdir(s.dir, s.mode)
}

// takeMode sets the permissions of the copy to those of a directory.
func (s *snapshot) takeMode(dir string) error {
	info, err := s.fs.Stat(dir)
	if err == nil {
		s.mode = info.Mode().Perm() | 0o700 // the copy must be writable
	}
	return err
}

// discard removes what a failed snapshot has written.
func (s *snapshot) discard() error {
	var err error
	if s.lock != nil {
		err = s.lock.Release()
	}
	if err = errors.Join(err, removeTree(s.fs, s.partial), s.restore()); err != nil {
		return fmt.Errorf("remove %s: %w", s.partial, err)
	}
	return nil
}

// publish renames the complete copy to its target.
func (s *snapshot) publish() error {
	err := s.lock.Release()
	s.lock = nil
	if err == nil {
		err = s.fs.Rename(s.partial, s.dir)
	}
	if errors.Is(err, fs.ErrExist) {
		return s.overtaken(err)
	}
	if err != nil {
		return err
	}
	s.replaced = false
	if err = s.fs.SyncDir(filepath.Dir(s.dir)); err != nil {
		s.partial = s.dir // a crash may undo the rename, so the copy is removed
	}
	return err
}
