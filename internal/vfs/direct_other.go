//go:build !linux

package vfs

// Only on Linux do writes bypass the page cache, so only a Mem gets the flag.
const (
	machineHasDirect = false
	directFlag       = 1 << 30
)

func adviseHuge([]byte) {}
