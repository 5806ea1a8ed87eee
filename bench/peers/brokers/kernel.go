package main

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// sleepUntil sleeps in the kernel, because time.Sleep can be a millisecond late.
func sleepUntil(due time.Time) {
	for left := time.Until(due); left > 0; left = time.Until(due) {
		_ = syscall.Nanosleep(new(syscall.NsecToTimespec(int64(left))), nil) // A signal ends it early.
	}
}

// dropCache removes the clean pages of a file from the page cache.
func dropCache(name string) error {
	f, err := os.Open(name)
	if err != nil {
		return err
	}
	defer f.Close()
	return os.NewSyscallError("fadvise", unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED))
}

// These fields of a block device's statistics count sectors.
const (
	sectorsRead    = 2
	sectorsWritten = 6
)

// bytesRead returns how many bytes all programs have read from the block device of a directory
// since the machine started.
func bytesRead(dir string) (int64, error) { return deviceBytes(dir, sectorsRead) }

// bytesWritten returns the same for writes.
func bytesWritten(dir string) (int64, error) { return deviceBytes(dir, sectorsWritten) }

func deviceBytes(dir string, sectorsField int) (int64, error) {
	var stat unix.Stat_t
	if err := unix.Stat(dir, &stat); err != nil {
		return 0, &os.PathError{Op: "stat", Path: dir, Err: err}
	}
	name := fmt.Sprintf("/sys/dev/block/%d:%d/stat", unix.Major(stat.Dev), unix.Minor(stat.Dev))
	text, err := os.ReadFile(name)
	if err != nil {
		return 0, fmt.Errorf("the disk traffic of %s cannot be counted; choose a directory on ext4 or XFS: %w", dir, err)
	}
	const sectorBytes = 512
	fields := strings.Fields(string(text))
	if len(fields) <= sectorsField {
		return 0, fmt.Errorf("%s has only %d fields", name, len(fields))
	}
	sectors, err := strconv.ParseInt(fields[sectorsField], 10, 64)
	return sectors * sectorBytes, err
}
