package bench

import (
	"io/fs"
	"os"

	"golang.org/x/sys/unix"

	"github.com/oncelog/oncelog/internal/basics/cgroup"
)

// preallocate sets the size of a file and allocates its blocks.
func preallocate(f *os.File, size int64) error {
	return control(f, func(fd int) error { return unix.Fallocate(fd, 0, 0, size) })
}

// datasync makes the content of a file durable.
func datasync(f *os.File) error { return control(f, unix.Fdatasync) }

// canDrop reports whether dropCache works on this system.
const canDrop = true

// dropCache drops the clean pages of a file from the page cache.
func dropCache(f *os.File) error {
	return control(f, func(fd int) error { return unix.Fadvise(fd, 0, 0, unix.FADV_DONTNEED) })
}

// canPopulate reports whether populate works on this system.
const canPopulate = true

// populate maps the pages of b for writing before they are used.
func populate(b []byte) error { return unix.Madvise(b, unix.MADV_POPULATE_WRITE) }

// syncFileSystem makes all files of the file system of f durable.
func syncFileSystem(f *os.File) error { return control(f, unix.Syncfs) }

// warmMemory touches and releases memory; see PrepareRound.
func warmMemory(bytes int64) error {
	var info unix.Sysinfo_t
	if err := unix.Sysinfo(&info); err != nil {
		return err
	}
	free := int64(info.Freeram) * int64(info.Unit)
	bytes = min(bytes, warmBytesMax(free, os.DirFS("/")))
	if bytes <= 0 {
		return nil
	}
	b, err := unix.Mmap(-1, 0, int(bytes), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
	if err != nil {
		return err
	}
	_ = unix.Madvise(b, unix.MADV_HUGEPAGE) // only faster; not every kernel has them
	for pos := 0; pos < len(b); pos += os.Getpagesize() {
		b[pos] = 1
	}
	return unix.Munmap(b)
}

// warmBytesMax returns how much memory PrepareRound may touch, given the free memory and the root directory of the
// machine. A limit that cannot be read counts as none.
func warmBytesMax(free int64, root fs.FS) int64 {
	if limit, err := cgroup.MemoryLimit(root); err == nil && limit > 0 {
		free = min(free, limit)
	}
	return free / 4
}
