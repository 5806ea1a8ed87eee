//go:build !purego

package clock

// cycles returns the processor's time stamp counter.
func cycles() uint64
