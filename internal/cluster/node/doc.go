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
package node
