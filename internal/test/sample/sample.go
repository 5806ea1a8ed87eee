// Package sample lets long tests try fewer cases. It is for cases that share no memory and differ only
// in their data, such as the bits of a file or the seeds of a simulator.
//
// Two kinds of builds take a sample. The build tag "sampled" keeps "make test" short. The race detector
// learns nothing from more cases, and makes each ten to twenty times as slow. All other builds try
// every case, including "make test-full", which runs every night.
package sample

// Skips reports whether case i is left out. A sample has one case in n.
func Skips(i, n int) bool { return enabled && i%n != 0 }

// Size returns few in a build that takes a sample, and otherwise all.
func Size[T any](all, few T) T {
	if enabled {
		return few
	}
	return all
}
