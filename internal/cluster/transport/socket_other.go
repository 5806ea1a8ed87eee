//go:build !linux

package transport

// limitUnacknowledged leaves it to the deadlines of writes to end the wait for a dead machine.
func limitUnacknowledged(uintptr) {}
