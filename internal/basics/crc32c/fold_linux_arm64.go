//go:build !purego

package crc32c

import "golang.org/x/sys/unix"

// canFold reports whether the processor has PMULL and the instructions for CRC-32.
func canFold() bool {
	const (
		capabilities = 16 // AT_HWCAP
		needed       = 1<<4 | 1<<7
	)
	vector, err := unix.Auxv()
	if err != nil {
		return false
	}
	for _, entry := range vector {
		if entry[0] == capabilities {
			return entry[1]&needed == needed
		}
	}
	return false
}
