package vfs

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"runtime"
	"sync"
	"syscall"
)

// portable is the file system of a machine that does not run Linux, on package os, for development.
// It maps nothing, reserves no blocks, and does not know the boot, so every crash counts as a power
// loss. The build tag "portable" selects it on Linux too.
type portable struct{}

func (p portable) Open(name string) (File, error) { return p.OpenFile(name, os.O_RDONLY, 0) }

func (portable) OpenFile(name string, flag int, perm fs.FileMode) (File, error) {
	f, err := openShared(name, flag, perm)
	if err != nil {
		return nil, err
	}
	if err := checkRegular(f, name); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return &portableFile{file: f, name: name}, nil
}

func (portable) Remove(name string) error { return removeShared(name) }

func (portable) Rename(oldname, newname string) error { return renameShared(oldname, newname) }

func (portable) Mkdir(name string, perm fs.FileMode) error { return posixError(os.Mkdir(name, perm)) }

func (portable) ReadDir(name string) ([]fs.DirEntry, error) { return os.ReadDir(name) }

func (portable) Stat(name string) (fs.FileInfo, error) { return os.Stat(name) }

func (portable) SyncDir(name string) error { return syncDirectory(name) }

// Resolve implements the function Resolve.
func (portable) Resolve(name string) (string, error) { return resolveLinks(name) }

// Link implements linker.
func (portable) Link(oldname, newname string) error { return os.Link(oldname, newname) }

// Clone implements linker.
func (portable) Clone(oldname, newname string) error { return unsupported("clone", oldname, newname) }

func (portable) Place(dir string) (Place, error) {
	_, err := os.Stat(dir)
	return Place{Kind: PlaceRemote, NoBoot: true, Name: "the portable file layer, on " + runtime.GOOS}, err
}

// Lock excludes other openers, in this process too. Whether it excludes Kafka depends on the system.
func (p portable) Lock(name string) (io.Closer, error) { return lockNamed(name, p.lockOnce) }

func (p portable) lockOnce(name string) (io.Closer, error) {
	opened, err := p.OpenFile(name, os.O_RDWR|os.O_CREATE, 0o644)
	if err != nil {
		return nil, err
	}
	f := opened.(*portableFile)
	taken, err := tryLockFile(f.file)
	current := false
	switch {
	case err != nil:
		err = &fs.PathError{Op: "lock", Path: name, Err: err}
	case !taken:
		err = lockedError(name, holder{pid: notedHolder(f)})
	default:
		if current, err = stillNamed(f.file, name); current {
			err = noteHolder(f)
		}
	}
	if err == nil && current {
		return heldLock{f, f.unlock}, nil
	}
	if taken {
		err = errors.Join(err, f.unlock())
	}
	return nil, errors.Join(err, f.Close())
}

// unlock releases the lock of the file, also for the copies of its descriptor.
func (f *portableFile) unlock() error {
	if err := unlockFile(f.file); err != nil {
		return &fs.PathError{Op: "unlock", Path: f.name, Err: err}
	}
	return nil
}

// Holder implements the function Holder. These locks cannot be tested without taking them, so it
// reports the process that the file names, if that runs.
func (p portable) Holder(name string) string {
	f, err := p.Open(name)
	if err != nil {
		return "" // a file that cannot be opened is not locked
	}
	defer f.Close()
	if pid := notedHolder(f); pid > 0 && isRunning(pid) {
		return fmt.Sprintf("process %d", pid)
	}
	return ""
}

// portableFile is a file of a portable.
type portableFile struct {
	file *os.File
	name string
	// growMu keeps writes out while Allocate sets the size, which would cut off what they add.
	growMu sync.RWMutex
}

func (f *portableFile) Name() string { return f.name }

func (f *portableFile) Close() error { return f.file.Close() }

func (f *portableFile) ReadAt(p []byte, pos int64) (int, error) { return f.file.ReadAt(p, pos) }

func (f *portableFile) WriteAt(p []byte, pos int64) (int, error) {
	f.growMu.RLock()
	defer f.growMu.RUnlock()
	n, err := f.file.WriteAt(p, pos)
	return n, posixError(err)
}

func (f *portableFile) WriteVAt(bufs [][]byte, pos int64) (written int, err error) {
	if pos < 0 {
		return 0, &fs.PathError{Op: "write", Path: f.name, Err: errNegativePos}
	}
	for _, b := range bufs {
		n, err := f.WriteAt(b, pos+int64(written))
		if written += n; err != nil {
			return written, err
		}
	}
	return written, nil
}

func (f *portableFile) Size() (int64, error) {
	info, err := f.file.Stat()
	if err != nil {
		return 0, err
	}
	return info.Size(), nil
}

func (f *portableFile) Truncate(size int64) error { return posixError(f.file.Truncate(size)) }

// Allocate only makes the file longer, so a full disk may show at a later write.
func (f *portableFile) Allocate(size int64) error {
	f.growMu.Lock()
	defer f.growMu.Unlock()
	length, err := f.Size()
	if err != nil || length >= size {
		return err
	}
	return f.Truncate(size)
}

func (f *portableFile) Sync() error { return posixError(f.file.Sync()) }

func (f *portableFile) Datasync() error { return f.Sync() }

// These methods implement pageCache. Stale pages and old errors are known only on Linux.
func (*portableFile) blockState(_, _ int64) blockState { return blocksWritten }
func (*portableFile) evict(_, _ int64) error           { return errors.ErrUnsupported }
func (*portableFile) takeOldError()                    {}

// Map returns a copy, which serves files that no longer change. It refuses a writable mapping.
func (f *portableFile) Map(size int64, writable bool) (Mapping, error) {
	length, err := f.Size()
	switch {
	case err != nil:
		return nil, err
	case writable:
		return nil, &fs.PathError{Op: "map", Path: f.name, Err: errors.ErrUnsupported}
	case size < 0 || size > length:
		return nil, &fs.PathError{Op: "map", Path: f.name, Err: syscall.EINVAL}
	}
	copied := make(fileCopy, size)
	if _, err := f.file.ReadAt(copied, 0); err != nil {
		return nil, &fs.PathError{Op: "map", Path: f.name, Err: err}
	}
	return copied, nil
}

// fileCopy is the read-only Mapping of a portableFile.
type fileCopy []byte

func (c fileCopy) Bytes() []byte       { return c }
func (fileCopy) Populate() error       { return nil }
func (fileCopy) Sync(_, _ int64) error { return nil }
func (fileCopy) Close() error          { return nil }
