//go:build unix

package vfs

import (
	"math"

	"golang.org/x/sys/unix"
)

// DescriptorsMax returns the largest number of files that this process may have open.
func DescriptorsMax() int {
	var limit unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &limit); err != nil {
		return math.MaxInt32
	}
	return int(min(limit.Cur, math.MaxInt32))
}
