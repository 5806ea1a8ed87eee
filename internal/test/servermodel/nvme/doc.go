// Package nvme models the drive, the kernel and the ext4 file system of a server with NVMe storage.
//
// [FS] keeps its files in memory, and sleeps for as long as each call would take. It is meant for a virtual
// clock that moves only while all goroutines wait. Each goroutine then has a core of its own, and the
// caller's code takes no time.
//
// The model has these parts, with the times of [Costs]:
//   - The drive transfers one command at a time. Any number of commands can wait for its latency or for a flush.
//   - A write into the page cache costs a copy, and excludes all other writes to its file. A sync sends the dirty
//     bytes to the drive. Direct writes to a file run in parallel.
//   - The sync of a file that has grown waits for a commit of the file system. One commit runs at a time, and all
//     callers that arrive before it begins share it.
//   - A write to the journal first pays for the hash of its bytes. One write is hashed at a time, because the
//     header of each run has the checksum of the run before it.
//
// It leaves out reads, the kernel's own write-back, and any limit on memory or cores. So it cannot judge
// consumers or "os" durability. It was never compared with a real server.
//
// All types are safe for concurrent use.
package nvme
