// Package vfs provides the file systems of the program: that of the machine, one in
// memory, and, in package faultfs, one with injected faults.
//
// All types are safe for concurrent use unless their method says otherwise. Errors are
// those of package os: with every implementation they are fs.PathErrors, and errors.Is
// works with fs.ErrNotExist and the numbers of package syscall. Changes are durable only
// after Sync, Datasync, Mapping.Sync or SyncDir.
//
// Many functions use a method that FS or File lacks. optional.go lists these methods, and what happens
// without each. The module's own wrappers embed Wrapper and FileWrapper, which pass them on.
//
// # Missing features
//
// The kernel, a sandbox or the file system may lack any [Feature]. The program then works as follows:
//   - Without fallocate, it appends zeros to reserve space, so data is written twice.
//   - Without O_DIRECT, or with blocks above 4 KiB, all writes use the page cache. After a failed sync,
//     recovery may refuse a segment until no reader has it mapped.
//   - Without FIEMAP, recovery assumes that a sync has failed, and replaces the cached pages that it writes.
//   - Without posix_fadvise, recovery replaces pages with direct writes.
//   - Without all of FIEMAP, posix_fadvise and O_DIRECT, recovery can neither find nor replace stale pages. The
//     file system must then be mounted again after a failed sync.
//   - Without sync_file_range, the next sync writes everything at once. After a failed write-back, a second
//     restart may be needed.
//   - Without a syncfs that reports errors, files are synced one by one.
//   - Without SEEK_HOLE, recovery reads the unused space of segments too.
//   - Without mmap of segments, or without sendfile, reads copy the records.
//   - Without MADV_POPULATE_READ, it touches each page of a mapping to load it.
//   - Without reflinks, backups use hard links. Without those, they copy the files.
//   - Without leases, a removed segment is freed in one piece.
//   - Without utimensat, a compacted segment gets a new modification time.
//   - Without /proc/sys/kernel/random/boot_id, appends with os durability go directly to their segments, and
//     every crash counts as a power loss.
package vfs

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/oncelog/oncelog/internal/storage"
)

// ErrLocked is storage.ErrLocked.
var ErrLocked = storage.ErrLocked

// The interfaces of file systems, which programs can implement.
type (
	// FS is a tree of files.
	FS = storage.FS
	// File is one open file.
	File = storage.File
	// Mapping is a shared mapping of the head of a file.
	Mapping = storage.Mapping
	// Place describes the file system of a directory.
	Place = storage.Place
	// PlaceKind is the behaviour of a file system with mappings and after a power loss.
	PlaceKind = storage.PlaceKind
)

// Kinds of places.
const (
	PlaceDisk     = storage.PlaceDisk
	PlaceVolatile = storage.PlaceVolatile
	PlaceRemote   = storage.PlaceRemote
)

// ReadFile reads a whole file of at most limit bytes.
func ReadFile(fsys FS, name string, limit int64) ([]byte, error) {
	if r, ok := fsys.(wholeReader); ok {
		if b, ok := r.readWhole(name, limit); ok {
			return b, nil
		}
	}
	f, err := fsys.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	size, err := f.Size()
	if err != nil {
		return nil, err
	}
	if size > limit {
		return nil, &fs.PathError{Op: "read", Path: name, Err: ErrTooLarge}
	}
	b := make([]byte, size)
	n, err := f.ReadAt(b, 0)
	if err != nil && err != io.EOF {
		return nil, err
	}
	return b[:n], nil
}

func (r *Retry) readWhole(name string, limit int64) ([]byte, bool) {
	if inner, ok := r.FS.(wholeReader); ok {
		return inner.readWhole(name, limit)
	}
	return nil, false
}

// ErrTooLarge: the file is larger than the limit.
var ErrTooLarge = errors.New("file larger than expected")

// Replace replaces the content of a file atomically: after a crash at any time the file
// has the complete old or new content. When it returns without error, the new content is
// durable. Replace first writes a temporary file name+".tmp", with the same suffix as
// Kafka, and removes it after an error.
func Replace(fsys FS, name string, content []byte) error {
	temp := name + ".tmp"
	err := WriteTemp(fsys, temp, content)
	if err == nil {
		err = fsys.Rename(temp, name)
	}
	if err != nil {
		_ = fsys.Remove(temp) // if it stays, it only takes up space
		return err
	}
	return SyncCause(fsys.SyncDir(filepath.Dir(name))) // Another call gives the name a new file.
}

// WriteTemp creates or empties a file, writes content and syncs the file, but not its
// directory.
func WriteTemp(fsys FS, name string, content []byte) error {
	f, err := fsys.OpenFile(name, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o644)
	if err != nil {
		return err
	}
	if _, err := f.WriteAt(content, 0); err != nil {
		return errors.Join(err, f.Close())
	}
	if err := f.Sync(); err != nil {
		return errors.Join(SyncCause(err), f.Close()) // Another call empties the file.
	}
	return f.Close()
}

// StartSync starts to write bytes [pos, pos+n) of a file from the page cache to the device, so
// that the next sync has less to do. It waits only if the queue of the device is full, and makes
// nothing durable. It does nothing if the file has no method of that name. An error counts as that of a sync.
func StartSync(f File, pos, n int64) error {
	if s, ok := f.(syncStarter); ok {
		return s.StartSync(pos, n)
	}
	return nil
}

// SyncRange writes bytes [pos, pos+n) of a file from the page cache to the disk, and waits until they have
// left the disk's cache, so that the next sync has less to do. It may also do nothing, for example if the
// file has no method of that name, so it makes nothing durable. An error counts as that of a sync.
func SyncRange(f File, pos, n int64) error {
	if s, ok := f.(rangeSyncer); ok {
		return s.SyncRange(pos, n)
	}
	return nil
}

// DataEnd returns a position up to size from which on the first size bytes of a file are known to
// be zeros, because they were allocated and never written. It returns size if the file has no
// method of that name, or its file system does not know.
func DataEnd(f File, size int64) int64 {
	if s, ok := f.(holeFinder); ok {
		return s.DataEnd(size)
	}
	return size
}
