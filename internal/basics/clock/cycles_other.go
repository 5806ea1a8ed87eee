//go:build !amd64 || purego

package clock

// cycles returns a counter that stands still, so that Millis always asks a clock.
func cycles() uint64 { return 0 }
