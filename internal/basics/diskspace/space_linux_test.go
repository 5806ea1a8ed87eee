package diskspace

import (
	"math"
	"testing"

	"golang.org/x/sys/unix"
)

func TestBytesOf(t *testing.T) {
	for name, c := range map[string]struct {
		stat        unix.Statfs_t
		free, total int64
	}{
		"ext4":             {unix.Statfs_t{Bsize: 4096, Frsize: 4096, Blocks: 100, Bfree: 15, Bavail: 10}, 40 << 10, 400 << 10},
		"virtiofs":         {unix.Statfs_t{Bsize: 1 << 20, Frsize: 4096, Blocks: 2 << 20, Bavail: 1 << 20}, 4 << 30, 8 << 30},
		"no fragment size": {unix.Statfs_t{Bsize: 512, Blocks: 4, Bavail: 2}, 1024, 2048},
		"full":             {unix.Statfs_t{Bsize: 512, Frsize: 512, Blocks: 4}, 0, 2048},
		"overdrawn":        {unix.Statfs_t{Bsize: 512, Frsize: 512, Blocks: 4, Bavail: math.MaxUint64 - 2}, 0, 2048},
		"no limit":         {unix.Statfs_t{Bsize: 4096, Frsize: 4096}, -1, -1},
		"unknown":          {unix.Statfs_t{Bsize: 4096, Frsize: 4096, Blocks: math.MaxUint64, Bavail: math.MaxUint64}, -1, -1},
	} {
		if free, total := bytesOf(&c.stat); free != c.free || total != c.total {
			t.Errorf("%s: %d of %d bytes are free, want %d of %d", name, free, total, c.free, c.total)
		}
	}
}
