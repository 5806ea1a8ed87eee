// Package share is the share coordinator: it hands the records of a partition to the members of a share
// group, and stores their acknowledgements in __share_group_state. The broker and the library's Queue both
// use it. Package delivery has the rules, and package staterecord the formats.
//
// # Memory first, then the log
//
// A call changes the window of its Partition in memory, and then appends whatever has changed since the
// last append, without waiting for the disk. Its Ticket waits, so acknowledgements share flushes with
// everything else. Nothing is rolled back. After a failed append the next record is a whole snapshot, and
// no records are handed out until that is durable. If the log itself is opened again, its partitions are
// read anew and the old ones return ErrStale.
//
// A record is delivered again only when its release is durable, and a partition delivers nothing until
// its first start offset is. Records are read below the high watermark, so the state is never ahead of
// the data, unless the data is lost afterwards. Rewind then moves the state back before the store accepts
// appends, and stores that earlier transactions no longer accept those offsets.
//
// # Transactions
//
// Stage pins records and appends a transactional update whose header names them. The marker in the same log
// decides, also after a timeout or a crash. The next update then stores the outcome as Kafka does.
//
// # Crashes
//
// A queue stores that a partition is open, and takes that back at a clean stop or a handover. Its deliveries
// are stored as running with the next update, within 50 ms and without a wait. Running records that a start
// finds have met a crash. A job can kill the process sooner than that, so after a crash the next 2,000 offsets
// of each open partition wait until their marks are durable. Redeliveries always do. A deferred Close also runs
// in a panic, so it looks for that in its call stack, and then counts as a crash.
//
// The gate lets the records that meet crashes repeatedly run alone. Such a suspect waits up to gatePatience for
// the running records, and then runs next to them. Its own queue waits as long for it.
//
// A lock does not run while a record waits for a flush before its delivery, and a pool renews it until the
// commit has pinned it. A stalled disk therefore uses up no attempts.
//
// # Delays
//
// A delay is stored as a time, so it ends at the same time after a restart or on another leader, as far as the
// clocks agree. A clock that was set back never makes the wait from that start longer than the whole delay.
//
// # Dead letters
//
// A broker's rules for dead-letter topics do not apply to one that a queue has named. The state names that
// topic while letters are waiting, so they go there even if the next queue names none. The handler's last error
// is stored together with the acknowledgement, so a crash before the letter does not lose it. One record holds
// 64 KiB of errors, and further ones are only in memory.
//
// # Lost records
//
// Deleted records are gone by the time that a group notices them, so they are counted by offset, and the count
// may include markers and aborted records. A queue also counts what compaction has removed. For Kafka's
// consumers, the broker sees only the gaps between batches.
//
// # What Kafka needs to continue
//
//   - Kafka erases the progress in a partition that __consumer_offsets does not list for the group. The
//     coordinator writes that list, also for the library's queues.
//   - Kafka refuses state with a leader epoch or a state epoch above its own. The leader epoch is always 0
//     here, and the state epoch never rises.
//   - Kafka finds state by the hash of "group:topic id:partition". The same hash selects the partition of a
//     topic that Kafka created.
//
// Snapshots are written when the topic is pruned, because startup reads all of it anyway. Pruning stops at the
// oldest record of an ongoing transaction.
//
// # Locks
//
// The order is Coordinator.admin, Partition.letterTurn, fetchTurn, settleMu, writeTurn, Partition.mu, and then
// Coordinator.mu or the lock of the gate or of the losses. Those from Partition.mu on are never held during I/O.
// The turns only order I/O of one kind: a read of the data does not delay acknowledgements, and writeTurn is not
// held while a flush is awaited.
//
// # Goroutines
//
// The first use starts two goroutines, unless Options.Manual is set. One expires locks, reads markers and
// stores what no caller has stored, and the other writes dead letters. Both sleep while no partition has
// such work.
//
// docs/internals/decisions/queues.md has the reasons for the design.
package share
