package spill

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"

	"github.com/oncelog/oncelog/internal/basics/diskspace"
)

// freeBytesMin is the space that a file leaves to appends.
const freeBytesMin = 64 << 20

// mapFile maps a new file of n bytes.
func mapFile(dir string, n int) ([]byte, *os.File, error) {
	if free, _ := diskspace.Of(dir); 0 <= free && free < int64(n)+freeBytesMin {
		return nil, nil, unix.ENOSPC
	}
	f, err := createUnnamed(dir)
	if err != nil {
		return nil, nil, err
	}
	var mapped []byte
	err = allocate(f, int64(n))
	if err == nil {
		mapped, err = unix.Mmap(int(f.Fd()), 0, n, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	}
	if err != nil {
		return nil, nil, errors.Join(err, f.Close())
	}
	return mapped, f, nil
}

// allocate gives a file its size. If the file system can reserve the blocks, a full disk causes no fault later.
func allocate(f *os.File, size int64) error {
	var err error = unix.EINTR
	for errors.Is(err, unix.EINTR) {
		err = unix.Fallocate(int(f.Fd()), 0, 0, size)
	}
	if errors.Is(err, unix.EOPNOTSUPP) {
		return f.Truncate(size)
	}
	return err
}

// writeBackErr returns the error of a write-back of the file that has failed. Unlike a sync, it starts no write.
func writeBackErr(f *os.File) error {
	err := unix.SyncFileRange(int(f.Fd()), 0, 0, unix.SYNC_FILE_RANGE_WAIT_BEFORE)
	if errors.Is(err, unix.ENOSYS) {
		return f.Sync()
	}
	return err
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

func unmap(b []byte, f *os.File) {
	_ = unix.Munmap(b) // It fails only for what is no mapping.
	_ = f.Close()      // Its bytes are no longer needed.
}
