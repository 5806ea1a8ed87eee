//go:build unix && !linux

package diskspace

import "golang.org/x/sys/unix"

// blockBytes returns the unit of the block counts.
func blockBytes(s *unix.Statfs_t) int64 { return int64(s.Bsize) }
