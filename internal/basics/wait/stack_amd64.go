//go:build !purego

package wait

// prefetchStack asks for the cache lines around the caller's frame. It neither waits nor faults. With hundreds of
// waiters, a stack has left the processor's cache when its goroutine wakes, and each return would miss in turn.
func prefetchStack()
