package spill

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// freeBytesMin is the space that a file leaves to appends.
const freeBytesMin = 64 << 20

// mapFile maps a new file of n bytes. Its blocks are allocated first, because a full disk would otherwise turn a
// write to the mapping into a crash.
func mapFile(dir string, n int) ([]byte, error) {
	var disk unix.Statfs_t
	if err := unix.Statfs(dir, &disk); err != nil {
		return nil, err
	}
	if int64(disk.Bavail)*int64(disk.Bsize) < int64(n)+freeBytesMin {
		return nil, unix.ENOSPC
	}
	f, err := createUnnamed(dir)
	if err != nil {
		return nil, err
	}
	defer f.Close() // The mapping keeps the file.
	err = unix.EINTR
	for errors.Is(err, unix.EINTR) {
		err = unix.Fallocate(int(f.Fd()), 0, 0, int64(n))
	}
	if errors.Is(err, unix.EOPNOTSUPP) {
		err = f.Truncate(int64(n))
	}
	if err != nil {
		return nil, err
	}
	return unix.Mmap(int(f.Fd()), 0, n, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
}

// createUnnamed creates a file that is gone when it is closed and unmapped, also after a crash.
func createUnnamed(dir string) (*os.File, error) {
	f, err := os.OpenFile(dir, os.O_RDWR|unix.O_TMPFILE, 0o600)
	if !errors.Is(err, unix.EOPNOTSUPP) {
		return f, err
	}
	f, err = os.CreateTemp(dir, "oncelog.spill.")
	if err != nil {
		return nil, err
	}
	if err := os.Remove(f.Name()); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

func unmap(b []byte) {
	_ = unix.Munmap(b) // It fails only for what is no mapping.
}
