// Package log implements the log of one partition: a sequence of record batches with
// offsets, in Kafka's segment files. It also maintains the state that must match the batches: the indexes, the
// producer state, the leader epochs, and the frontiers, which are offsets such as the log start and the high
// watermark.
//
// Use it for a single log, or to build your own storage. Package txn adds transactions over several logs, and package
// oncelog also adds topics, consumer groups and compaction. docs/getting-started/log.md is a tutorial.
//
// # The calls that most programs need
//
//   - [Open] locks a directory, recovers it, and returns a log that is ready.
//   - [Log.Append] appends a batch from a [batch.Builder], and returns when it is durable.
//   - [Log.Sync] makes all appends durable, also those with [DurabilityOS].
//   - [Log.Scan] returns the committed records from an offset on.
//   - [Log.Read] returns the batches from an offset on, as they are stored.
//   - [Log.Wait] waits for new records.
//   - [Log.Frontiers] returns the offsets at which the log starts and ends.
//   - [Log.OffsetForTime] finds the first record at or after a given time.
//   - [Log.DeleteRecords] deletes the records below an offset.
//   - [Log.Checkpoint] moves the recovery point, where recovery after a crash begins, to the log end.
//   - [Log.Close] makes everything durable and unlocks the directory.
//   - [Verify] checks all files of a log.
//   - [PlanRepair] plans the repair of a damaged log.
//
// A write-ahead log, such as that of Raft, needs no batches. It calls [Log.AppendRecords] and [Log.ReadRecord], cuts
// its end with [Log.Rewind], and begins again at any offset with [Log.Reset].
//
// A program that replicates a log as Kafka does sets Options.Replicated, and calls [Log.BeginEpoch],
// [Log.AppendReplica], [Log.AdvanceHighWatermark] and [Log.Truncate].
//
// # Appends and reads
//
// An append is validated, deduplicated and written, and returns when it has the required
// durability. After a failed write or flush, appends are disabled until the log is opened
// again, but reads continue. Reads take no locks.
//
// # Frontiers
//
//	log start ≤ high watermark ≤ log end,   last stable ≤ high watermark,   durable ≤ log end
//
// The frontiers are the offsets that bound a log. Readers stop at the high watermark, or with ReadCommitted at
// the last stable offset. With DurabilityFsync the high watermark is the end of the flushed records, and with
// DurabilityOS it is the log end. In a replicated log, the caller moves the high watermark. The last stable offset is
// the first offset of the oldest transaction that has no marker below the high watermark. If no such transaction
// begins below the high watermark, the last stable offset equals the high watermark.
//
// # Transactions
//
// Package txn commits and aborts transactions over several logs, and its documentation lists the calls that write a
// transaction. [Log.Scan] returns only committed records. [Log.Read] with [ReadCommitted] returns the batches as they
// are stored, together with the list of aborted transactions, which is what a broker sends to Kafka's clients.
//
// # Startup
//
// Open checks every batch from the recovery point on. Invalid bytes in that range are a torn tail, which is
// cut off, saved in a .cut file, and reported as an event. Invalid bytes below the recovery point are damage,
// for which Open or Read returns a *CorruptionError.
package log

// The rest of this file describes the implementation.
//
// # The write path
//
// docs/internals/architecture.md walks through an append. Read its files in this order:
//
//	append.go     the checks and changes of one append, under the append lock
//	admit.go      what an append can lack, and the one loop that retries it
//	turn.go       the waits for the append lock, and the operations that hold it
//	wal.go        where the bytes go
//	await.go      waiting for durability
//	wait.go       the one place where a caller sleeps
//	journal.go    what the log and the journal ask of each other
//	flush.go      the flush lock, and the syncs under it
//	workers.go    the background jobs
//	lifecycle.go  which errors disable appends, and how they are reported
//
// A batch that was not written is in no index, not in the producer state, and not below a frontier.
//
// # What each type owns
//
//	Log            the segments, the producer table, and the order of operations on them
//	readSide       all that readers use, and none of the writer's locks
//	lifecycle      whether the log is opened, closing, closed, or has failed
//	swaps          how far segments were replaced by cleaned ones; cleaning has the methods for that
//	removal        the log start, and the removal of the oldest segments
//	startPass      the steps in which the starts of many logs rise together
//	tiering        what a store needs to move those to a bucket
//	loader         what Load found, until Recover has acted on it
//	standalone     the lock and the stored points of a log without a store
//	upkeep         the periodic work of a log from Open
//	Workers        background work and the reserve for a full disk, for all logs of a store
//	inside         the methods that only the store may call
//
// The append lock, the frontiers with their waiters, the leader epochs and the files of producer snapshots have
// packages of their own, below internal, which never see a Log.
//
// # The read path
//
// A read loads the frontiers and the segment list, looks up the offset in the index, takes whole batches from the
// buffer or the file, and verifies them. At ReadCommitted, the result lists the aborted transactions, which the
// caller filters out. A waiting fetch watches the frontiers. An offset before the first local segment gets a
// RemoteError, with which internal/tier/logreader continues. docs/internals/decisions/reads.md has the reasons for
// mappings and sendfile.
//
// # Locks
//
// These locks may be held during I/O or waits. They are taken in this order, after those of the catalog:
//
//	the holder of appendMu  keeps appends out during a truncation, a mode change, a roll or an unbuffered append
//	maintainMu              one seal, checkpoint, retention, truncation, segment swap or close at a time
//	swaps.mu                a segment swap, against the start of a backup
//	flushMu                 syncs of the segments and of their names; unlocking it wakes all who wait to flush
//	searchMu                one step of the search for the original of a retried batch
//	appendMu                the active segment, the producer table and publishing
//	the locks of wal        the journal's flushMu, and then the writeMu of a buffer
//	advanceSet.givingMu     giving back the space in advance of all logs
//	the freer's turn        one step in freeing a removed segment; a full disk waits for it
//	advance.fileMu          the prepared file of one log
//	growth.mu               the length of an active segment's file, in package segment
//
// The holder of maintainMu never waits for the journal, which may be waiting for a checkpoint. Retention rolls while
// it holds maintainMu, so it waits only for those holders of appendMu that take no further lock. To write a portion,
// the journal's flusher tries flushMu without waiting. The two locks of the frontiers are leaves.
//
// No append does I/O with appendMu held; package appendlock has the rules for those that need I/O. Only truncations
// and mode changes flush or wait under the lock. A truncation changes what the next append builds on, so it records
// and syncs with maintainMu, flushMu and appendMu held. It keeps appends out before it takes them (Freeze), so that
// no goroutine queues up for them.
//
// Readers take no lock: they load the frontiers, then the list of segments, which is replaced
// and never changed, and pin the segments that they read. A segment is removed from the list
// before it is retired. A reader detects a truncation by the generation, and reads again. A search that finds
// its segments gone during Reset waits for resetMu, which is taken after appendMu.
//
// A function that needs a lock begins with AssertHeld. With the build tag "invariants", which the tests and simulators
// have, that checks the lock, and each rule that a field marks with "Invariant:" is checked where the field changes.
//
// # Goroutines
//
// A log has no goroutine of its own. Workers has them for all logs of a store:
//
//	flush queue, 1             flushes the appends that have neither a journal nor a waiting caller
//	write-back queues, 2 to 16 write buffers to segments, extend large segments, and reclaim memory from idle logs
//	seal queue, 2              seal segments, write producer snapshots, and prepare the next segments
//	freer, 1                   frees the blocks of removed segments; see package freeing
//
// One more starts only to wake a crowd of waiters in steps, and never blocks. A log that holds much space in advance
// has a timer, which frees that space when the log has become quiet. A log from Open has one of each kind, and
// one goroutine for checkpoints, retention and the expiry of producers.
//
// # Recovery
//
// Where a log ends is decided in internal/partition/logscan, for Load, Verify and PlanRepair alike. This package builds
// its state in memory from that plan, and applies it to the files. doc_recovery.go has the rules.
//
// # Limits
//
//   - When active segments use half of the limit on open files, the least recently used file is synced and closed until
//     its next use.
//   - The search for a readable batch after damage ends after 64 MiB or 4,096 candidate positions, and ReadableFrom is
//     then −1.
//   - An index is full at 10 MiB, and the next append then starts a new segment. An oversized index is rebuilt.
//   - Open fails if a manifest or a checkpoint file exceeds 64 MiB.
//   - A producer snapshot is ignored if it exceeds 1 GiB, or 23 million producers.
//
// # A write-ahead log has calls of its own
//
// Truncate promises never to remove what readers may have seen, and a Raft log must do exactly that. Rewind is
// therefore a second call, and not an option that changes the first. It refuses batches with a producer, so the
// producer state and the outcomes of transactions never go back, and nothing has to be replayed. Reset is a third call,
// because a Rewind to a wrong offset should not delete the whole log.
//
// AppendRecords stores each record as a batch of its own. Cutting inside a batch would have to rewrite it, which a
// crash could tear together with acknowledged records. The cost is a header of 61 bytes for each record.
//
// Reset is not atomic. That would need a new state in oncelog.points, which earlier releases cannot read. A crash
// leaves a prefix of the old log instead, which every replica must handle anyway.
//
// Only a rolled segment can be removed, so DeleteRecords rolls a log without a store once half of its active segment is
// deleted. Punching holes would avoid the roll, but Kafka could no longer read the file. Rolling after every deletion
// would multiply the syncs of a log that is used as a queue, so at least 256 KiB must be deleted.
