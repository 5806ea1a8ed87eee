// Package node is one node of a cluster: a store whose journal is a Raft log.
//
// What a leading store acknowledges is on the disks of a majority. The node founds or joins the
// cluster, replaces a wiped directory, heals damage from its peers and refuses wrong setups by
// itself. Consensus is go.etcd.io/raft/v3; connections are left to a protocol.Transport, and the meaning
// of entries to package replica.
//
// A node has three tasks, and one more for each stream and for each write in flight on a slow disk:
//
//   - The loop owns Raft, the Raft log, the node file, and what is known of the other nodes. It never
//     waits for the store. Other tasks reach it through its inbox, and read its progress.
//   - The keeper owns the store: it opens it, applies entries, copies, promotes, deposes and closes.
//   - The checkpointer has the store record its index, so that the loop can trim the log.
//
// Tasks start and wait only through the type tasks, so that a Scheduler can run them one at a time.
// The methods of Node are safe for concurrent use.
//
// # The loop and the disk
//
// The loop uses Raft's AsyncStorageWrites, and keeps these rules:
//
//   - It delivers the acknowledgements of a write only when that write and all earlier ones are durable.
//   - It treats an entry as committed only when its own log has it durably, even if the others have committed it
//     earlier. The store and the node file therefore never prove a longer log than the disk has.
//   - A new term or vote, a new file, replacing entries, a snapshot, an erasure and closing all wait for the writes
//     in flight.
//   - It waits for any write that is older than 100 ms. A disk that hangs therefore blocks the loop, so that the other
//     nodes notice it.
//
// The loop waits only for the I/O on which Raft's next step depends. That is a new term or vote, entries that a lagging
// follower needs from the disk, and the change to the next file, which flushes the new header, the old file's seal and
// the first write. It also updates oncelog.raft/end, and makes the small writes of an idle node itself.
//
// The loop creates, allocates and deletes no file. One goroutine prepares the directory before Raft starts, one keeps two
// spare files ready, and one deletes old files. When a file is half full and no trimmed one can follow it, the loop orders
// the next one, which is allocated and synced in the background. An erasure is postponed until its file is ready, and a
// write that needs a new file waits for at most 5 s. The node then gives up its role and tries again, as on a full disk.
//
// A node queues messages for each other node up to three eighths of Options.BufferBytes, which is 48 MiB by default. It
// drops further ones, and Raft sends them again.
package node
