package catalog

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/oncelog/oncelog/internal/partition/layout"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/vfs"
)

// absoluteDir makes the path absolute, so that changes of the working directory do not matter.
// This applies to the file system of the machine only.
func (o *Options) absoluteDir() (err error) {
	if o.Log.FS == vfs.Machine() {
		if o.Dir == "" { // most likely a setting is missing: do not use the working directory
			return errors.New("open data directory: the path is empty")
		}
		if o.Dir, err = filepath.Abs(o.Dir); err != nil {
			return fmt.Errorf("find the working directory: %w; open an absolute path", err)
		}
	}
	return nil
}

// findDir makes sure that the directory exists.
func findDir(fsys vfs.FS, dir string, readOnly bool) (made bool, err error) {
	info, err := fsys.Stat(dir)
	switch {
	case err == nil && info.IsDir():
		return false, refusePartition(fsys, dir)
	case err == nil:
		return false, errors.New("it is a file: name a directory, or move the file away")
	case !errors.Is(err, fs.ErrNotExist):
		return false, err
	case readOnly:
		return false, fmt.Errorf("%w: check the path, or open it for writing once to make it", err)
	}
	if err := vfs.MkdirClosed(fsys, dir); err != nil {
		if errors.Is(err, fs.ErrNotExist) {
			return false, fmt.Errorf("%w: make its parent directory first", err)
		}
		if errors.Is(err, fs.ErrExist) {
			return false, fmt.Errorf("%w: it is a symbolic link, and what it leads to is missing", err)
		}
		return false, err
	}
	if err := fsys.SyncDir(filepath.Dir(filepath.Clean(dir))); err != nil {
		return false, errors.Join(err, fsys.Remove(dir))
	}
	return true, nil
}

// lockAndClose locks a data directory, and closes it to other users if it has no store yet.
func lockAndClose(fsys vfs.FS, dir string) (*datadir.Lock, error) {
	lock, err := datadir.LockDir(fsys, dir)
	if err != nil {
		return nil, err
	}
	isData := func(e fs.DirEntry) bool { return layout.Root.Has(e.Name()) || hasData(fsys, dir, e) }
	if err := vfs.CloseNew(fsys, dir, datadir.LockFile, isData); err != nil {
		return nil, errors.Join(err, lock.Undo())
	}
	return lock, nil
}

// syncParent makes the name of an unused directory durable: the process that created it may
// have died before doing that.
func syncParent(fsys vfs.FS, dir string) error {
	_, err := fsys.Stat(filepath.Join(dir, datadir.ManifestFile))
	if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	err = fsys.SyncDir(filepath.Dir(filepath.Clean(dir)))
	if errors.Is(err, fs.ErrPermission) {
		return nil // then this user did not create it, and it was there before
	}
	return err
}

// refusePartition returns an error for the directory of a partition. Opened as a data
// directory it would look empty, and get files that do not belong there.
func refusePartition(fsys vfs.FS, dir string) error {
	entries, err := fsys.ReadDir(dir)
	if err != nil {
		return err
	}
	holds := false
	for _, e := range entries {
		if _, err := topic.ParseDir(e.Name()); err == nil && !e.Type().IsRegular() {
			return nil
		}
		holds = holds || e.Type().IsRegular() && datadir.IsPartitionFile(e.Name())
	}
	if !holds {
		return nil
	}
	return fmt.Errorf("%w; open %s, and in it the partition %s",
		ErrPartitionDir, filepath.Dir(filepath.Clean(dir)), filepath.Base(dir))
}

// LockDir locks a data directory for a node of a cluster, which may open it several times. It creates
// the directory as Open does, and returns its path as Catalog.Dir does.
func LockDir(fsys vfs.FS, dir string) (path string, lock *datadir.Lock, err error) {
	o := Options{Dir: dir}
	o.Log.FS = fsys
	if err := o.absoluteDir(); err != nil {
		return "", nil, err
	}
	if _, err = findDir(fsys, o.Dir, false); err == nil {
		lock, err = lockAndClose(fsys, o.Dir)
	}
	if err != nil {
		return "", nil, fmt.Errorf("open data directory %s: %w%s", o.Dir, err, datadir.Advice(err))
	}
	return o.Dir, lock, nil
}
