package vfs

import (
	"errors"
	"io"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"
)

// machine is the file system of a machine that runs Linux. It has no state.
type machine struct{}

func (m machine) Open(name string) (File, error) {
	return m.OpenFile(name, os.O_RDONLY, 0)
}

func (m machine) OpenFile(name string, flag int, perm fs.FileMode) (File, error) {
	if IsDirect(flag) && FeatureDirect.missing() {
		return nil, &fs.PathError{Op: "open", Path: name, Err: unix.EINVAL}
	}
	// The error of a failed write-back outlasts the content. It would fail the next sync, or on XFS the truncation.
	if flag&os.O_TRUNC != 0 {
		TakeOldError(m, name)
	}
	// O_NONBLOCK prevents waiting for the other end of a pipe. It has no effect on files.
	f, err := openOrCreate(name, flag|unix.O_NONBLOCK, perm)
	if errors.Is(err, unix.ENXIO) { // a pipe without a reader, or a socket
		err = errors.Join(err, &fs.PathError{Op: "open", Path: name, Err: ErrNotRegular})
	}
	if err != nil {
		return nil, err
	}
	if err := checkRegular(f, name); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	raw, err := f.SyscallConn()
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return &machineFile{file: f, raw: raw, direct: IsDirect(flag)}, nil
}

func (machine) Remove(name string) error { return os.Remove(name) }

func (machine) Rename(oldname, newname string) error { return os.Rename(oldname, newname) }

func (machine) Mkdir(name string, perm fs.FileMode) error { return makeDir(name, perm) }

// Chmod implements chmoder.
func (machine) Chmod(name string, mode fs.FileMode) error { return os.Chmod(name, mode) }

func (machine) ReadDir(name string) ([]fs.DirEntry, error) { return os.ReadDir(name) }

func (machine) Stat(name string) (fs.FileInfo, error) { return os.Stat(name) }

func (machine) SyncDir(name string) error { return syncDirectory(name) }

// Lock acquires an open-file-description lock on the whole file. It conflicts with POSIX
// fcntl locks in both directions, which Kafka uses through Java; a flock would not.
// Unlike a POSIX lock it also excludes other openers in this process, and is not lost
// when another descriptor of the file is closed.
func (m machine) Lock(name string) (io.Closer, error) { return lockNamed(name, m.lockOnce) }

// lockOnce acquires the lock. It returns nil without an error if the name does not refer
// to the locked file any more.
func (m machine) lockOnce(name string) (io.Closer, error) {
	opened, err := m.OpenFile(name, os.O_RDWR|os.O_CREATE, 0o644)
	if err != nil {
		return nil, err
	}
	f := opened.(*machineFile)
	taken, err := f.tryLock()
	current := false
	switch {
	case err != nil:
		err = &fs.PathError{Op: "lock", Path: name, Err: err}
	case !taken:
		err = lockedError(name, f.lockHolder())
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
func (f *machineFile) unlock() error { return f.pathError("unlock", f.control(unlockDescriptor)) }

func unlockDescriptor(fd int) error {
	return unix.FcntlFlock(uintptr(fd), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_UNLCK})
}

// tryLock acquires the lock if it is free. It returns an error on file systems without
// such locks.
func (f *machineFile) tryLock() (taken bool, err error) {
	lock := unix.Flock_t{Type: unix.F_WRLCK, Whence: io.SeekStart}
	err = f.control(func(fd int) error {
		return unix.FcntlFlock(uintptr(fd), unix.F_OFD_SETLK, &lock)
	})
	if errors.Is(err, unix.EAGAIN) || errors.Is(err, unix.EACCES) {
		return false, nil
	}
	return err == nil, err
}

// lockHolder returns the holder of the lock after tryLock failed. For a POSIX lock the
// kernel returns the process, or 0 if it is in another pid namespace. For an
// open-file-description lock it returns −1. Then the file has the pid, or is still empty
// if the holder has not written it yet.
func (f *machineFile) lockHolder() holder {
	lock := unix.Flock_t{Type: unix.F_WRLCK, Whence: io.SeekStart}
	err := f.control(func(fd int) error {
		return unix.FcntlFlock(uintptr(fd), unix.F_OFD_GETLK, &lock)
	})
	if err == nil && lock.Type != unix.F_UNLCK && lock.Pid >= 0 {
		return holder{pid: int(lock.Pid), foreign: true}
	}
	return holder{pid: notedHolder(f)}
}

// Resolve implements the function Resolve.
func (machine) Resolve(name string) (string, error) { return resolveLinks(name) }
