// Package sample lets long tests try fewer cases. It is for cases that share no memory and differ only
// in their data, such as the bits of a file or the seeds of a simulator.
//
// A sample is the default. The build tag "allcases" tries every case, as "make test-full" does every night. It has no
// effect under the race detector, which learns nothing from more cases, and makes each ten to twenty times as slow.
package sample

import "testing"

// Slow skips a test under the flag -short, which "make test" sets. It is for tests that take more than about half a
// second, and cannot be made cheaper.
func Slow(t testing.TB) {
	t.Helper()
	if testing.Short() {
		t.Skip("it is slow; make test-ci runs it")
	}
}

// Skips reports whether case i is left out. A sample has one case in n.
func Skips(i, n int) bool { return enabled && i%n != 0 }

// Size returns few in a build that takes a sample, and otherwise all.
func Size[T any](all, few T) T {
	if enabled {
		return few
	}
	return all
}
