// Package table looks up the newest committed value of a key in a compacted topic, and makes the transactions that read and
// put keys serializable.
//
// The log is the only copy of the values. A [Table] has an index in memory from the hash of a key to the partition and
// offset of its newest record, and no file or goroutine. A lookup first reads the new records, and then its own; see hint.
// A [Registry] shares one Table between all users of a topic. [Private] is the table of the timers.
//
// An index on disk would save the reading at each start. But it would be a second copy of the keys, which replication,
// backups and erasure would all have to cover.
//
// # Transactions
//
// These parts work together, each in a file of its own:
//
//   - The tail has the records of ongoing transactions and of commits that are not flushed. Lookups ask it as well as the
//     index. Followers and read-only stores have none, and read only what is stable.
//   - The check compares what a transaction has read and put, its [Work], with the index and the tail. It runs before the
//     append, so that most losers write nothing, and again afterwards, which decides.
//   - [Claims] put the losers of a key in line, so that each wins in the end.
//   - The joins of a topic decide which changes are a conflict for a pipeline that only reads it, and reservations let such a
//     pipeline keep up with them. The rows that a Tick lists have a rule of their own.
//   - [Lookups] make a key that Table.Get has returned count as read if the transaction then writes it.
//
// A transaction may read a commit that is not flushed, so that all changes of a hot key can share one flush. It waits for
// that flush before it returns, unless the journal orders its own changes behind it.
//
// A tombstone deletes a key only in its own partition. No other rule is sound, because partitions have no common order, a
// key that moves leaves the same records, and the cleaner removes the evidence.
//
// # Compaction
//
// The cleaner works at the same time, and removes a record only for a newer one below the last stable offset. That has
// four consequences:
//
//   - It may remove a record ahead of the table, for one that is beyond the end at which the table meant to stop. So after
//     a gap in the offsets, the table reads on to the present end.
//   - It may remove a marker that the tail has not read. So at a gap, the tail forgets its transactions, and the table reads
//     them again as a consumer would.
//   - It may remove a record between a look at the index and the read. The lookup then catches up and tries again.
//   - It may remove a tombstone before an idle table has read it. The entry of that key then leads to no record, and stays
//     the same when the table catches up. Only that proves a deletion. Damage is an error of the read.
//
// # Locks
//
// Table.mu guards the index, the tail and the positions, and is never held during I/O. Lookups share it, so they do not wait
// for each other while the table is current. Otherwise they all need the same new records, and the one that has Table.turn
// reads them for the others. The wait for the turn ends with its context. A check takes the turns of all its tables, in the
// order in which those were opened. Registry.mu and Lookups.mu are locked before Table.mu.
package table
