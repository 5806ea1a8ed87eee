package raftlog

import "syscall"

// wishHugePage lets the kernel pin one page for a write, and hand the device one piece.
func wishHugePage(b []byte) {
	_ = syscall.Madvise(b, syscall.MADV_HUGEPAGE) // small pages work too
}
