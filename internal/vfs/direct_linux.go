package vfs

import "golang.org/x/sys/unix"

const (
	machineHasDirect = true
	directFlag       = unix.O_DIRECT
)

// adviseHuge asks for huge pages. Without them direct writes are only slower, so a refusal is no error.
// It discards the content, because memory that the heap has used before would keep its small pages.
func adviseHuge(b []byte) {
	_ = unix.Madvise(b, unix.MADV_HUGEPAGE)
	_ = unix.Madvise(b, unix.MADV_DONTNEED)
}
