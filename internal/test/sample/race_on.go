//go:build race

package sample

// IsRace reports whether the race detector is on. It makes code much slower, and makes sync.Pool drop values at random,
// so that counts of allocations mean nothing.
const IsRace = true
