package diskspace

import (
	"cmp"

	"golang.org/x/sys/unix"
)

// blockBytes returns the unit of the block counts. On Linux, Bsize is only the best size of a transfer, which is 1 MiB
// on virtiofs.
func blockBytes(s *unix.Statfs_t) int64 { return int64(cmp.Or(s.Frsize, s.Bsize)) }
