package vfs

import (
	"errors"

	"golang.org/x/sys/unix"
)

// CheckOrphan implements the function CheckOrphan. The kernel grants a write lease only to the sole user of a file.
// That proves nothing on a file system that is stacked or shared: overlayfs, for one, misses the mappings.
func (f *machineFile) CheckOrphan() error {
	return f.control(func(fd int) error {
		var system unix.Statfs_t
		var file unix.Stat_t
		if err := errors.Join(unix.Fstatfs(fd, &system), unix.Fstat(fd, &file)); err != nil {
			return err
		}
		if place, known := places[int64(uint32(system.Type))]; !known || place.Kind != PlaceDisk {
			return errors.ErrUnsupported
		}
		if file.Nlink > 0 {
			return errNamed
		}
		_, err := unix.FcntlInt(uintptr(fd), unix.F_SETLEASE, unix.F_WRLCK)
		if err == unix.EAGAIN {
			return ErrInUse
		}
		if err == nil {
			_, err = unix.FcntlInt(uintptr(fd), unix.F_SETLEASE, unix.F_UNLCK)
		}
		return err
	})
}
