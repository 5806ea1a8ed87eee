//go:build !race

package vfs

import "bytes"

// These functions access memory of mappings that a program may write at the same time.
// shared_race.go has versions for the race detector and explains them.

// copyShared does the same as copy.
func copyShared(dst, src []byte) int { return copy(dst, src) }

// samePage reports whether two pages are equal.
func samePage(a, b *page) bool { return *a == *b }

// poisoned is what poison copies, which is many times faster than a loop over the bytes.
var poisoned = [pageSize]byte(bytes.Repeat([]byte{poisonByte}, pageSize))

// poison fills the memory of a closed mapping.
func poison(b []byte) {
	for len(b) > 0 {
		b = b[copy(b, poisoned[:]):]
	}
}
