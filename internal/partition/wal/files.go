package wal

import (
	"errors"
	"io/fs"
	"path/filepath"

	"github.com/oncelog/oncelog/internal/partition/layout"
	"github.com/oncelog/oncelog/internal/partition/wal/buffer"
	"github.com/oncelog/oncelog/internal/partition/wal/journal"
	"github.com/oncelog/oncelog/internal/vfs"
)

// The files of a data directory that belong to this package.
const (
	JournalFile = journal.Name
	RescueFile  = journal.RescueName
	BufferFile  = buffer.FileName // the mapped file
	// RecoveredFile is the name that the mapped file gets once it has nothing to recover. If
	// it exists, State.Mapped is true although there is no BufferFile.
	RecoveredFile = layout.TailRecovered
)

// IsSetAside reports whether there is a RecoveredFile.
func IsSetAside(fsys vfs.FS, dir string) bool {
	_, err := fsys.Stat(filepath.Join(dir, RecoveredFile))
	return err == nil
}

// ReadBoot returns the boot of the machine in which the mapped file was made.
func ReadBoot(fsys vfs.FS, dir string) ([16]byte, error) { return buffer.ReadBoot(fsys, dir) }

// Remove removes the files of a State that is no longer recorded, durably.
func Remove(fsys vfs.FS, dir string, s State) error {
	var err error
	if s.Journal {
		err = journal.Remove(fsys, dir)
	}
	if s.Mapped {
		_, removeErr := remove(fsys, dir, BufferFile)
		err = errors.Join(err, removeErr, fsys.SyncDir(dir))
	}
	return err
}

// RemoveUnused removes files that are not in use, and unfinished ones. They exist if the
// process ended while it created or removed them, and nothing in them is needed.
func RemoveUnused(fsys vfs.FS, dir string, s State) error {
	var names []string
	for _, name := range layout.WriteAhead() {
		names = append(names, name+layout.TempSuffix)
	}
	if !s.Journal {
		names = append(names, JournalFile)
	}
	if !s.Mapped {
		names = append(names, BufferFile, RecoveredFile)
	}
	removed, err := remove(fsys, dir, names...)
	if err != nil || !removed {
		return err
	}
	return fsys.SyncDir(dir)
}

// remove removes those of the files that exist, and reports whether there was one.
func remove(fsys vfs.FS, dir string, names ...string) (removed bool, err error) {
	for _, name := range names {
		err := fsys.Remove(filepath.Join(dir, name))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return removed, err
		}
		removed = removed || err == nil
	}
	return removed, nil
}
