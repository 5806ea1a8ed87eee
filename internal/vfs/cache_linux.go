package vfs

import (
	"os"
	"slices"
	"unsafe"

	"golang.org/x/sys/unix"
)

// extentMap is struct fiemap of Linux, with room for some extents.
type extentMap struct {
	start, length           uint64
	flags, mapped, count, _ uint32
	extents                 [64]struct {
		logical, physical, length uint64
		_                         [2]uint64
		flags                     uint32
		_                         [3]uint32
	}
}

const (
	ioctlFiemap     = 0xc020660b // FS_IOC_FIEMAP
	fiemapSync      = 0x1        // FIEMAP_FLAG_SYNC
	extentUnwritten = 0x800      // FIEMAP_EXTENT_UNWRITTEN
)

// blockState implements pageCache. It asks only the file systems that write in place into unwritten
// extents, and an overlay, which passes the question on. The others give rewritten pages new blocks,
// or have no such extents.
//
// An extent is also unwritten while its pages are dirty, and some sandboxes and wrappers skip syncs. So
// blockState asks again with a flag that makes the kernel write those pages first.
func (f *machineFile) blockState(pos, n int64) blockState {
	state := blocksWritten
	err := f.control(func(fd int) error {
		var stat unix.Statfs_t
		if err := unix.Fstatfs(fd, &stat); err != nil {
			return err
		}
		kind := uint32(stat.Type)
		if kind != unix.EXT4_SUPER_MAGIC && kind != unix.XFS_SUPER_MAGIC && kind != unix.OVERLAYFS_SUPER_MAGIC {
			return nil
		}
		unwritten, err := hasUnwritten(fd, uint64(pos), uint64(pos+n), 0)
		if unwritten {
			still, err := hasUnwritten(fd, uint64(pos), uint64(pos+n), fiemapSync)
			if still || err != nil {
				state = blocksUnwritten
			}
		}
		if kind == unix.OVERLAYFS_SUPER_MAGIC { // after an error it lies on another file system, such as tmpfs
			return nil
		}
		return err
	})
	if err != nil {
		return blocksUnknown
	}
	return state
}

// hasUnwritten reports whether an unwritten extent has one of the bytes [from, to).
func hasUnwritten(fd int, from, to uint64, flags uint32) (bool, error) {
	for from < to {
		m := &extentMap{start: from, length: to - from, flags: flags}
		m.count = uint32(len(m.extents))
		err := FeatureExtents.call(unix.EOPNOTSUPP, func() error {
			if _, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(fd), ioctlFiemap, uintptr(unsafe.Pointer(m))); errno != 0 {
				return errno
			}
			return nil
		})
		if err != nil {
			return false, err
		}
		for _, e := range m.extents[:m.mapped] {
			if e.flags&extentUnwritten != 0 && e.logical < to && e.logical+e.length > from {
				return true, nil
			}
			from = max(from, e.logical+e.length)
		}
		if m.mapped < m.count {
			break
		}
	}
	return false, nil
}

// takeOldError implements pageCache. A wait for the write-back of any range gets the error of the whole file.
func (f *machineFile) takeOldError() {
	_ = f.control(func(fd int) error {
		return FeatureSyncFileRange.call(unix.ENOSYS, func() error { return unix.SyncFileRange(fd, 0, 1, unix.SYNC_FILE_RANGE_WAIT_BEFORE) })
	})
}

// evict implements pageCache. POSIX_FADV_DONTNEED is only advice, so it asks which pages have stayed.
func (f *machineFile) evict(pos, n int64) error {
	return f.control(func(fd int) error {
		if err := FeatureEvict.call(unix.ENOSYS, func() error { return unix.Fadvise(fd, pos, n, unix.FADV_DONTNEED) }); err != nil {
			return err
		}
		b, err := unix.Mmap(fd, pos, int(n), unix.PROT_READ, unix.MAP_SHARED)
		if err != nil {
			return err
		}
		states := make([]byte, (len(b)-1)/os.Getpagesize()+1)
		_, _, errno := unix.Syscall(unix.SYS_MINCORE, uintptr(unsafe.Pointer(&b[0])), uintptr(n), uintptr(unsafe.Pointer(&states[0])))
		switch err := unix.Munmap(b); {
		case errno != 0:
			return errno
		case slices.ContainsFunc(states, func(state byte) bool { return state&1 != 0 }):
			return errPagesStay
		default:
			return err
		}
	})
}
