package vfs

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
)

// CanSyncAll reports whether SyncAll works on the file system of a directory.
func CanSyncAll(fsys FS, dir string) bool {
	s, ok := fsys.(allSyncer)
	return ok && s.CanSyncAll(dir)
}

// SyncAll makes the names in some directories durable, and what was written to their files, with
// a number of flushes that does not depend on how many there are. It may wait for other files too.
//
// It returns errors.ErrUnsupported if the file system cannot do that. Any other error may be that
// of another file. After either, nothing is known: write again, and sync file by file.
//
// It misses an error from before the call that another program has already seen. So a success counts
// only together with that of WriteWatch.Check.
func SyncAll(fsys FS, dirs []string) error {
	if s, ok := fsys.(allSyncer); ok {
		return s.SyncAll(dirs)
	}
	return errors.ErrUnsupported
}

// Unsynced is a file system that leaves the syncs of directories and small files to a later SyncAll. It is for new files
// that count for nothing until then. It still syncs large files, so that SyncAll does not occupy the disk for long.
type Unsynced struct{ Wrapper }

// unsyncedBytesMax is the size of the largest file that Unsynced does not sync.
const unsyncedBytesMax = 1 << 20

// SyncDir does nothing.
func (Unsynced) SyncDir(string) error { return nil }

// OpenFile implements FS.
func (u Unsynced) OpenFile(name string, flag int, perm fs.FileMode) (File, error) {
	f, err := u.FS.OpenFile(name, flag, perm)
	if err != nil {
		return nil, err
	}
	return unsyncedFile{FileWrapper{f}}, nil
}

type unsyncedFile struct{ FileWrapper }

func (f unsyncedFile) Datasync() error { return f.Sync() }

func (f unsyncedFile) Sync() error {
	size, err := f.Size()
	if err != nil || size <= unsyncedBytesMax {
		return err
	}
	return f.File.Sync()
}

// WriteWatch notices failed writes on the file system of a lock, from the moment when the lock was
// taken. It is safe for concurrent use. A nil WriteWatch notices nothing, so its Check always fails.
type WriteWatch struct {
	lock writeWatcher

	mu     sync.Mutex // held over I/O, because the lock reports each error to one caller only
	failed error
}

// WatchWrites returns the watch of a result of FS.Lock, which is valid until the lock is released, or nil.
func WatchWrites(lock io.Closer) *WriteWatch {
	if w, ok := lock.(writeWatcher); ok {
		return &WriteWatch{lock: w}
	}
	return nil
}

// Check returns an error if a write into one of the directories may have failed since the lock was
// taken. Call it after SyncAll. Its errors mean the same as those of SyncAll.
func (w *WriteWatch) Check(dirs []string) error {
	if w == nil {
		return errors.ErrUnsupported
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	err := w.failed
	if err == nil {
		err = w.lock.FailedWrite(dirs)
	}
	if !errors.Is(err, errors.ErrUnsupported) {
		w.failed = err
	}
	return err
}

// CanSyncAll implements allSyncer.
func (r *Retry) CanSyncAll(dir string) bool { return CanSyncAll(r.FS, dir) }

// SyncAll implements allSyncer.
func (r *Retry) SyncAll(dirs []string) error { return SyncAll(r.FS, dirs) }

// FailedWrite implements writeWatcher. The SyncAll of a Mem syncs each file, and so gets its errors.
func (*memLock) FailedWrite([]string) error { return nil }

// CanSyncAll implements allSyncer.
func (m *Mem) CanSyncAll(string) bool { return true }

// SyncAll implements allSyncer. It syncs no more than it must.
func (m *Mem) SyncAll(dirs []string) error {
	for _, dir := range dirs {
		entries, err := m.ReadDir(dir)
		if err != nil {
			return err
		}
		for _, e := range entries {
			if e.IsDir() {
				continue
			}
			f, err := m.OpenFile(filepath.Join(dir, e.Name()), os.O_RDWR, 0)
			if err != nil {
				return err
			}
			if err := errors.Join(f.Sync(), f.Close()); err != nil {
				return err
			}
		}
		if err := m.SyncDir(dir); err != nil {
			return err
		}
	}
	return nil
}
