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
// the data, unless the data is lost afterwards; see Rewind.
//
// # Transactions
//
// Stage pins records and appends a transactional update whose header names them. The marker in the same log
// decides, also after a timeout or a crash. The next update then stores the outcome as Kafka does.
//
// # Crashes
//
// A queue's deliveries are stored as running with the next change, without a wait. Running records that a start
// finds have met a crash. The gate lets those that meet crashes repeatedly run alone.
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
