// Package offsets has the offsets that consumer groups committed, and those that are pending in
// ongoing transactions. They are in Kafka's records in __consumer_offsets. In memory there is a
// table of the current ones.
//
// # Following the log
//
// The table of a partition is read from its log in the order of offsets, from the log start to the high watermark.
// Every method first reads what was appended since the last call. There is no other way to change the table, so that it
// is the same before and after a restart. It is read from the start again if another log has taken the place of the one
// that was read, or the log start has moved.
//
// Only the log has the order of commits and markers, whether the coordinator, an operator or recovery wrote them. There
// is also no second copy of the state that could differ after a restart. The cost is that each commit is read back once
// from memory, and that the first request after startup reads a whole partition.
//
// # Rules
//
//	batch without a producer      the offset is committed
//	batch of a producer           the offset is pending, by producer and partition
//	marker COMMIT                 the pending offsets of the producer are committed
//	marker ABORT                  they are dropped
//	record without a value        what is committed and pending is deleted
//
// Of two offsets, the one whose record has the larger log offset wins: an offset that is
// committed without a transaction, after one in a transaction, stays when that commits. An
// offset that was never committed is -1, never 0. A negative offset is stored, kept and returned like
// any other, and readers take it for none.
//
// An offset at or above the high watermark is not returned, because it may still be lost. It
// counts where ignoring it would do harm: a request for stable offsets returns ErrUnstable for
// it, and expiry keeps the group.
//
// # Bounds
//
// Memory is used for offsets, committed or pending; for the records of groups and their
// members; for ongoing transactions; and for one read of a log (1 MiB, or one batch). If a batch
// or record is damaged, or its version is not known, every request for its partition returns a
// *DamageError until the partition is repaired: an older offset would be a wrong one.
//
// # Not in this package
//
// A group coordinator decides which members may commit; that of the broker is broker/internal/membership.
// This package keeps its records, and decodes what deletion, expiry and RemoveMembers need; see groupRecords.
// Package grouprecord defines the formats. The transaction coordinator knows which partitions are part of a
// transaction; the guard of the log enforces it. The package starts no goroutines.
package offsets
