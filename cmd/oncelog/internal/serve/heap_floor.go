package serve

import "runtime"

// Go collects garbage whenever the heap has doubled. A broker with few partitions has a live heap of 2 MiB, so it
// would collect every few thousand requests, and spend a tenth of its time on that. A block that is never read or
// written therefore counts as live heap, and allows as much more garbage between two collections.
//
// Raising GOGC instead would also multiply a large heap, or need a correction after every collection.

// The size of the heap's floor.
const (
	floorBytesPerCore = 8 << 20 // More cores serve more requests, and each collection pauses all of them.
	floorBytesMax     = 64 << 20
	floorsPerLimit    = 64
)

// heapFloor returns the size of the floor. There is none if the user has set GOGC, whose value is gogc.
func (l *memoryLimit) heapFloor(cores int, gogc string) int64 {
	if gogc != "" {
		return 0
	}
	bytes := min(int64(cores)*floorBytesPerCore, floorBytesMax)
	if l.bytes > 0 {
		bytes = min(bytes, l.bytes/floorsPerLimit)
	}
	return bytes
}

// holdHeap adds so many bytes to the live heap, until the result is called.
func holdHeap(bytes int64) (release func()) {
	block := make([]byte, bytes)
	return func() { runtime.KeepAlive(block) }
}
