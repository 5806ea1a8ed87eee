// Package share is the share coordinator: it hands the records of a partition to the members of a share
// group, and stores their acknowledgements in __share_group_state. The broker and the library's Queue both
// use it. Package delivery has the rules, and package staterecord the formats.
//
// # Memory first, then the log
//
// A call changes the window of its Partition in memory, and then appends whatever has changed since the last append,
// without waiting for the disk. Its Ticket waits, so acknowledgements share flushes with everything else. Kafka undoes
// a change that its share coordinator refuses, but here nothing is rolled back. The coordinator is always on the same
// node as the partition, so there is no answer that could refuse the change. The cost is that an acknowledgement that
// returned an I/O error may still take effect.
//
// After a failed append the next record is a whole snapshot, and no records are handed out until that is durable. If
// the log itself is opened again, its partitions are read anew and the old ones return ErrStale.
//
// A record is delivered again only when its release is durable, and a partition delivers nothing until its first start
// offset is. Kafka stores that offset with the first acknowledgement, so a crash before then makes a group that begins
// at the latest offset skip records. Records are read below the high watermark, so the state is never ahead of the
// data, unless the data is lost afterwards. Rewind then moves the state back before the store accepts appends, and
// stores that earlier transactions no longer accept those offsets.
//
// # Transactions
//
// Stage pins records and appends a transactional update whose header names them. The marker in the same log decides,
// also after a timeout or a crash. The next update then stores the outcome as Kafka does.
//
// Kafka's share coordinator applies every record, even if its transaction was aborted. A transactional ShareUpdate that
// acknowledged records would therefore make Kafka skip them after an abort. That is why the offsets are in a header,
// which Kafka ignores.
//
// The partition of __share_group_state joins the transaction like any other, and its marker decides. Timeouts, fencing,
// prepared transactions, failover and backups need no code of their own. The cost is that after a crash, Kafka may
// deliver those records again.
//
// # Crashes
//
// A queue stores that a partition is open, and takes that back at a clean stop or a handover. Its deliveries
// are stored as running with the next update, within 50 ms and without a wait. Running records that a start
// finds have met a crash. A job can kill the process sooner than that, so after a crash the next 2,000 offsets
// of each open partition wait until their marks are durable. Redeliveries always do. A deferred Close also runs
// in a panic, so it looks for that in its call stack, and then counts as a crash.
//
// As in Kafka, locks are not stored, and a crash of the broker costs its consumers no delivery. In the library the job
// runs in the store's own process, so a job that kills it must reach the delivery limit. A flush before every delivery
// would double the flushes of a worker. The cost of doing without it is that a job's first crash can be missed.
//
// A crash does not show which job caused it, so the gate lets the records that meet crashes repeatedly run alone. Such
// a suspect waits up to gatePatience for the running records, and then runs next to them. Its own queue waits as long
// for it. Only a crash during a last delivery that ran alone gives a record up, so its neighbors may exceed the limit
// instead. Type gate has the one exception. A single kill slows nothing down, unless the limit is near.
//
// A closed, stopped or fenced producer fails every job of a pool alike, so it costs no attempts. The pool could stop
// instead, but a program may replace its producer meanwhile. The cost is that a job which itself causes such an error
// is repeated for ever, with a warning each time.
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
// While a queue is open, every record that its group gives up gets a letter with a copy. The letter goes to the topic
// that a queue has named, or else to the one in a broker's configuration if that can take it, or else to TOPIC.failed.
// The first letter creates that topic. A queue could create it when it opens, but every queue would then cost a
// partition, could not open on a full disk, and would take the name from a program that creates the topic a moment later.
//
// A broker's rules for dead-letter topics apply only to its own. The state names the queue's
// topic while letters are waiting, so they go there even if the next queue names none. The handler's last error
// is stored together with the acknowledgement, so a crash before the letter does not lose it. One record holds
// 64 KiB of errors, and further ones are only in memory.
//
// In Kafka, a crash can repeat a dead letter. A transaction would prevent that only for readers at read_committed, and
// would put markers into the dead-letter topic. oncelog instead stores where the letters will be before it writes them
// (letters.go), so every record gets exactly one letter. That takes three flushes for each batch of letters, in the
// background.
//
// If the dead-letter topic of Kafka's share consumers cannot be used, the records are archived without letters, as in
// Kafka, and an event reports it. The letters of a Queue wait for a missing topic instead, although that stops the
// queue at its DelayedLimit. Records that a Queue rejects in its group's own dead-letter topic would return for ever, so
// their letters go to the default of that topic.
//
// Kafka drops the value of a letter that is too large. A queue's letter may be the only copy of a job, and its headers
// alone can take it beyond the limit that the job has met. So such a letter is compressed, and is exempt from the
// topic's limits for batches and segments.
//
// # Runs of offsets
//
// Kafka keeps an object for each offset of a batch that was acknowledged in part. oncelog keeps runs of offsets, so a
// gap or an acknowledgement of any size is one run.
//
// Kafka's consumers stop at a fixed distance from the oldest unfinished record. A Queue counts only the unfinished
// records, so that a slow or delayed job lets the others pass. The snapshot of a partition must fit into one record
// even if every job fails, so DelayedLimit is refused if a segment of the state topic has no room for that record.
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
package share
