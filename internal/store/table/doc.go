// Package table looks up the newest committed value of a key in a compacted topic.
//
// The log is the only copy of the values. A [Table] has an index in memory from the hash of a key to the partition and
// offset of its newest record, and no file or goroutine. A lookup first reads the new committed records into the index,
// and then reads one batch. A [Registry] shares one Table between all users of a topic. [Changes] has the values that one
// worker of a pipeline has put, until the index has them.
//
// An index on disk would save the reading at each start. But it would be a second copy of the keys, which replication,
// backups and erasure would all have to cover.
//
// # Compaction
//
// The cleaner works at the same time, and removes a record only for a newer one below the last stable offset. That has
// three consequences:
//
//   - It may remove a record ahead of the table, for one that is beyond the end at which the table meant to stop. So after
//     a gap in the offsets, the table reads on to the present last stable offset.
//   - It may remove a record between a look at the index and the read. The lookup then catches up and tries again.
//   - It may remove a tombstone before an idle table has read it. The entry of that key then leads to no record, and stays
//     the same when the table catches up. Only that proves a deletion. Damage is an error of the read.
//
// # Locks
//
// Table.mu guards the index and the positions, and is never held during I/O. Lookups share it, so they do not wait for
// each other while the index is current. Otherwise they all need the same new records, and the one that has Table.turn
// reads them for the others. The wait for the turn ends with its context. Registry.mu is locked before Table.mu.
package table
