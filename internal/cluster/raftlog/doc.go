// Package raftlog is the Raft log of a node: files of entries, and the newest entries in memory.
//
// Append is one write, past the page cache where that is possible, and one sync. Files are allocated
// ahead and used again once they are trimmed, since overwriting costs a fraction of what new
// blocks do. No write is changed while it counts: entries are replaced by beginning a
// new file before them.
//
// Start, Flight.Flush and Finish do the same on another goroutine, and allow several writes to be in
// flight. They finish in the order of their start, and only finished writes are part of the log.
//
// Load distinguishes a torn tail, which was never acknowledged, from damage, which returns ErrDamaged.
// Each write records how far the file was durable when it began, and so proves the writes up to there.
// The log ends before the first incomplete write, which is damage if it is proven. Whole writes may
// follow a torn one, so such a file is abandoned, and the log continues in another. Mark writes a
// proof for the last entries.
//
// A bulk write (bulk.go) stores outlines that refer to the segments, and only reserves the place of its data. StoreFS
// fills that place before a segment loses the bytes (fill.go), and keeps a link to a segment that is removed (link.go).
// Volumes and trimming are therefore as if the data had been written. If a segment has damaged the bytes, other nodes
// complete them (repair.go).
//
// A full disk returns ErrNoRoom at every step, and leaves the log usable. Settle completes the step that
// cannot be undone.
//
// Creating, allocating and deleting files is left to Prepare, Supply and Tidy, which other goroutines call.
//
// One goroutine calls the methods that change the log, and Entries, ShareOf and Tail. It calls Append, Mark,
// MakeRoom, Retire, Begin, Settle, Forget and Close only while no write is in flight. All other methods are safe for
// concurrent use. format.go and outline.go describe the format.
//
// # Why the Raft log is not a partition
//
//   - Every small batch passes through this log on every node. A reused file takes much less CPU time to write and sync than a
//     new file, and bypassing the page cache saves more.
//   - An entry is sent from the buffer in which it was built, and each node checksums it once. A record batch would
//     need another copy and a second checksum.
//   - A partition treats a flipped bit above its recovery point as a torn tail. A Raft log must not, because the node
//     would forget acknowledged entries and still vote. Here later writes prove earlier ones, and a mark proves the
//     last writes after a pause of 100 to 200 ms.
//   - Each write includes the commit index, so a node that crashes knows all membership changes except the last, as
//     Raft requires.
//   - oncelog.node is overwritten in place, in two copies, because a node must be able to vote on a full disk and to
//     survive a flipped bit.
//
// The costs are that a write takes at least 4 KiB, that a lagging follower's entries are read from disk, and that
// oncelog dump cannot read these files. After a power loss, a corrupted write that nothing proves yet can still look
// like a torn tail.
//
// The log is trimmed to what the slowest node needs. It keeps at most 1 GiB for a node that is down, and more for a
// node that is catching up. Always keeping 1 GiB would push consumers' records out of the page cache.
//
// # Entries are written outside the Raft loop
//
// A goroutine writes and syncs the entries even on a fast disk, so that heartbeats and lease confirmations do not wait
// for each flush, and all disks use the same code. The cost is a switch between goroutines for each write.
//
// # Bulk entries overlap
//
// With one entry in flight, the leader's link idles while the followers write, and their disks idle while it sends. The
// leader therefore proposes a run as soon as it has 512 KiB, even if earlier entries are not committed. It cuts a
// backlog into entries of at most 2 MiB, and keeps four of them in flight. "make bench-cluster" shows the effect.
//
// Smaller runs wait for those commits, so a lightly loaded leader on fast hardware has one entry in flight. While
// commits are slow, the flusher proposes up to eight runs without waiting, and the Raft loop passes up to 16 MiB of
// them to Raft. Entries that arrive during a flush share the next one.
//
// Smaller entries would fill a link slightly better, but each entry costs a write and a sync on every node, which
// matters where the processors are the limit.
//
// The cost is that a full link leaves a follower no pause in which to catch up. A follower that lags by more than its
// lease sends its consumers to the leader.
//
// # Writes overlap on a slow disk
//
// While flushes are slow, a node on Linux has up to eight writes in flight, each with its own file descriptor. A power
// loss can keep any subset of them. That is why each write proves only those that had finished before it began, as in
// the journal. oncelog.raft/end can prove a write too.
//
// A file that may have complete writes beyond a torn or failed one takes no more writes. A new write that filled the
// gap would make them part of the log, so the log continues in another file. Overwriting them with zeros would need no
// new file, but after a failed sync the next startup would read zeros that are not on the disk.
//
// The cost is that up to eight writes are unproven after a power loss, instead of one. A node whose disk has no room
// for the new file takes no entries until it has space.
//
// # A full disk interrupts a change of file
//
// On a file system that copies on write, even overwriting needs space, so every step of a change of file can fail.
//
//   - A header that the disk has refused may still be stored, so the log never returns to the old file. Raft waits
//     until the header is written.
//   - A seal that the disk has refused is left out, as after a crash at that step. Waiting for it would block the entry
//     that frees space. The cost is that only oncelog.raft/end then shows that the newest file is missing.
package raftlog
