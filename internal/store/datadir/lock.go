package datadir

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/oncelog/oncelog/internal/partition/layout"
	"github.com/oncelog/oncelog/internal/partition/logdir"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/vfs"
)

// Lock is the lock on a data directory.
//
// The file .lock carries an open-file-description write lock (F_OFD_SETLK) on the whole file. It contains the holder's
// process id, followed by spaces up to 10 characters, and a newline. It is empty when the lock is free or held by
// Kafka.
type Lock struct {
	fs     vfs.FS
	path   string
	closer io.Closer
	linked []*logdir.Lock // of the partitions that are symbolic links
	writes *vfs.WriteWatch
	Made   bool // the file did not exist before
}

// LockDir locks the directory, with Kafka's lock file. It never waits. An error that wraps
// vfs.ErrLocked names the process that has the lock.
func LockDir(fsys vfs.FS, dir string) (*Lock, error) {
	l := &Lock{fs: fsys, path: filepath.Join(dir, LockFile)}
	_, err := fsys.Stat(l.path)
	l.Made = errors.Is(err, fs.ErrNotExist)
	if l.closer, err = fsys.Lock(l.path); err != nil {
		return nil, err
	}
	entries, err := fsys.ReadDir(dir)
	if err == nil {
		err = l.excludeLogs(dir, entries)
	}
	if err != nil {
		return nil, errors.Join(err, l.Undo())
	}
	takeOldErrors(fsys, dir, entries)
	l.writes = vfs.WatchWrites(l.closer)
	return l, nil
}

// takeOldErrors calls vfs.TakeOldError for the store's files at the root, unless it was closed cleanly.
func takeOldErrors(fsys vfs.FS, dir string, entries []fs.DirEntry) {
	if slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return e.Name() == layout.CleanShutdown }) {
		return
	}
	for _, e := range entries {
		if !e.IsDir() && e.Name() != LockFile && layout.Root.Has(e.Name()) {
			vfs.TakeOldError(fsys, filepath.Join(dir, e.Name()))
		}
	}
}

// excludeLogs returns an error if a program has opened a partition as a log on its own. Such a log looks for the
// store's lock in its parent directory, and cannot find it from the target of a symbolic link. excludeLogs
// therefore locks those partitions themselves.
func (l *Lock) excludeLogs(dir string, entries []fs.DirEntry) (err error) {
	for _, e := range entries {
		if _, err := topic.ParseDir(e.Name()); err != nil {
			continue
		}
		path := filepath.Join(dir, e.Name())
		if e.Type()&fs.ModeSymlink == 0 {
			err = logdir.CheckUnlocked(l.fs, path)
		} else {
			err = l.lockLinked(path)
		}
		// Any other error concerns that partition alone, and is reported when its log is read.
		if errors.Is(err, vfs.ErrLocked) {
			return fmt.Errorf("another writer has opened the partition %s: %w", e.Name(), err)
		}
	}
	return nil
}

func (l *Lock) lockLinked(path string) error {
	lock, err := logdir.TakeLock(l.fs, path)
	if err == nil {
		l.linked = append(l.linked, lock)
	}
	return err
}

func (l *Lock) releaseLinked() (err error) {
	for _, lock := range l.linked {
		err = errors.Join(err, lock.Release())
	}
	l.linked = nil
	return err
}

// SyncAll does the same as vfs.SyncAll, and also returns an error if a write may have failed since
// the directory was locked.
func (l *Lock) SyncAll(fsys vfs.FS, dirs []string) error {
	if err := vfs.SyncAll(fsys, dirs); err != nil {
		return err
	}
	return l.writes.Check(dirs)
}

// Lent returns the lock for a user that must not release it.
func (l *Lock) Lent() *Lock { return &Lock{closer: io.NopCloser(nil), writes: l.writes} }

// Release unlocks the directory. The file stays, as Kafka's does.
func (l *Lock) Release() error { return errors.Join(l.releaseLinked(), l.closer.Close()) }

// Undo unlocks the directory and removes the file if LockDir created it. It removes it before
// unlocking, so that it cannot be the file of another process.
func (l *Lock) Undo() error {
	var err error
	if l.Made {
		err = l.fs.Remove(l.path)
	}
	return errors.Join(err, l.Release())
}
