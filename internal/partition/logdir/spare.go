package logdir

import (
	"errors"
	"io/fs"
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/oncelog/oncelog/internal/partition/layout"
	"github.com/oncelog/oncelog/internal/vfs"
)

// SpareName is the name of the file that reserves space in the directory of a log. Its content has no meaning.
const SpareName = layout.LogSpare

// The file takes a sixteenth of the disk, within these limits.
const (
	spareShare    = 16
	spareBytesMin = 64 << 10
	spareBytesMax = 4 << 20
)

// Spare reserves space on a file system that copies on write. There even an overwrite or a truncation needs free
// blocks, so a log on a full disk could neither recover nor record a new log start. The file stays when the log is
// closed, because the next recovery needs it.
//
// A Spare is safe for concurrent use. A nil Spare reserves nothing.
type Spare struct {
	// Set by OpenSpare.
	lock *Lock
	size int64

	isReleased atomic.Bool

	mu       sync.Mutex // It is held during I/O on the file.
	file     vfs.Reserved
	isClosed bool
}

// OpenSpare releases the space that an earlier writer of the locked directory has reserved, so that recovery can use
// it. It returns nil if the file system needs no reserve.
func OpenSpare(lock *Lock) (*Spare, error) {
	dir := filepath.Dir(lock.path)
	place, err := lock.fs.Place(dir)
	if err != nil || !place.Copies { // A program's own file system need not describe itself.
		return nil, RemoveSpare(lock.fs, dir)
	}
	s := &Spare{lock: lock, file: vfs.Reserved{FS: lock.fs, Path: filepath.Join(dir, SpareName)}, size: spareBytesMax}
	if _, total := vfs.Space(lock.fs, dir); total > 0 {
		s.size = min(max(total/spareShare, spareBytesMin), spareBytesMax)
	}
	// The file is created now, so that recovery makes its name durable.
	err = s.file.Shrink(0)
	if vfs.IsFull(err) { // A file system without space for metadata may still allow a removal.
		err = RemoveSpare(lock.fs, dir)
	}
	return s, err
}

// RemoveSpare removes the file from a directory that has one.
func RemoveSpare(fsys vfs.FS, dir string) error {
	path := filepath.Join(dir, SpareName)
	found, err := exists(fsys, path)
	if found {
		err = fsys.Remove(path)
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// IsReleased reports whether Release was called since the last Regain. The free space is then not meant for appends.
func (s *Spare) IsReleased() bool { return s != nil && s.isReleased.Load() }

// Release frees half of the space, and the rest at the next call, because another program may take what is free.
// It reports whether it has freed any.
func (s *Spare) Release() (bool, error) {
	if s == nil {
		return false, nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.isClosed || s.file.Size() == 0 {
		return false, nil
	}
	keep := s.file.Size() / 2
	if s.isReleased.Swap(true) {
		keep = 0
	}
	if err := s.lock.Check(); err != nil {
		return false, err
	}
	err := s.file.Shrink(keep)
	return err == nil, err
}

// Regain reserves as much of the space as is free. A full disk is no error.
func (s *Spare) Regain() error {
	if s == nil {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	defer s.isReleased.Store(false)
	before := s.file.Size()
	if s.isClosed || before == s.size {
		return nil
	}
	if err := s.lock.Check(); err != nil {
		return err
	}
	err := s.file.Grow(s.size, s.size, blockBytes)
	if (err == nil || vfs.IsFull(err)) && s.file.Size() > before {
		err = s.file.Sync()
	}
	if vfs.IsFull(err) {
		return nil
	}
	return err
}

// Close ends all changes of the file. Call it before the directory is unlocked.
func (s *Spare) Close() {
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.isClosed = true
}
