package node

import (
	"testing"
	"time"
)

func TestBulk_LeastPortionFollowsTheDisk(t *testing.T) {
	var b bulk
	if got := b.least(); got != 256<<10 {
		t.Errorf("an unknown disk needs portions of %d bytes, want 256 KiB", got)
	}
	// The disk changes from each row to the next.
	for _, disk := range []struct {
		latency time.Duration
		rate    int64 // bytes a second
		want    int64
	}{
		{100 * time.Microsecond, 100e6, 256 << 10},
		{100 * time.Microsecond, 2000e6, 768 << 10},
		{100 * time.Microsecond, 250e6, 500e3},
		{2 * time.Millisecond, 100e6, 512 << 10},
		{8 * time.Millisecond, 100e6, 2 << 20},
		{100 * time.Microsecond, 50e6, 256 << 10},
	} {
		for range 400 {
			b.noteSync(disk.latency, 4096)
			b.noteSync(time.Second*1e6/time.Duration(disk.rate), 1e6)
		}
		if got := b.least(); got < disk.want*99/100 || got > disk.want*101/100 {
			t.Errorf("with syncs of %v and %d bytes a second, a portion needs %d bytes, want %d", disk.latency, disk.rate, got, disk.want)
		}
	}
}
