//go:build unix

package diskspace

import (
	"math"

	"golang.org/x/sys/unix"
)

func measure(dir string) (free, total int64) {
	var s unix.Statfs_t
	if unix.Statfs(dir, &s) != nil {
		return -1, -1
	}
	return bytesOf(&s)
}

// bytesOf converts the blocks of a file system to bytes. One that does not know its size reports no blocks, or more
// than any disk has.
func bytesOf(s *unix.Statfs_t) (free, total int64) {
	block := blockBytes(s)
	if block <= 0 || s.Blocks == 0 || uint64(s.Blocks) > uint64(math.MaxInt64/block) {
		return -1, -1
	}
	available := max(int64(s.Bavail), 0) // It can be negative once root has used its own blocks.
	return min(available, math.MaxInt64/block) * block, int64(s.Blocks) * block
}
