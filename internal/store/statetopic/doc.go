// Package statetopic has what the state topics share: __transaction_state, which package txn reads
// and writes, __consumer_offsets, of package internal/store/offsets, and __share_group_state, of package
// internal/share. The last places its records by group, topic and partition, and has updates beside
// whole values.
//
// Each holds a table. A key begins with its type and an id: a
// transactional id or the name of a group. All records of an id are in one partition, and
// the newest record of a key is current; a record without a value deletes the key.
//
//	where are the records of an id?     PartitionOf, Topic, Count
//	what do they say?                   Reader
//	write records                       Writer
//	drop what newer records replaced    TrimPoint, Begin, Trim
//
// The tables themselves differ, and are with their owners. The transaction coordinator
// decides on records that are not flushed yet, so it changes its table when it appends. The
// committed offsets are those below the high watermark, so their table follows the log.
//
// # Pruning instead of compaction
//
// Kafka compacts these topics. oncelog prunes them instead, and flushes the records that it has appended again before
// it moves the log start. A crash in between only leaves a harmless duplicate. There are three reasons:
//
//   - Every startup and failover reads these topics completely, so their length must be tightly bounded. The cleaner
//     leaves the active segment alone, and keeps tombstones and markers for a day.
//   - They must stay short while the cleaner is disabled, busy, or stopped by a full disk.
//   - A pruned log has no gaps, so a missing batch is always detected as damage. The outcome of a transaction depends
//     on that.
//
// Pruning is delayed by a decision that is still being completed, and by pending offsets, because a copied offset would
// be the later record and would undo the commit. Partitions with records that name no group are not pruned.
//
// A small transaction adds about 600 bytes to __transaction_state, and 200 bytes to __consumer_offsets if it has
// offsets. A partition of these topics is pruned within 10 s once it exceeds 60,000 records or 32 MiB, and is also
// eight times as large as its current state.
package statetopic
