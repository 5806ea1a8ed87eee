// Package txn is the transaction coordinator. It assigns producer ids and epochs, records the partitions of
// each transaction, decides to commit or abort, and writes the markers to all partitions. It keeps its state in
// the transaction log, which is the topic __transaction_state in Kafka's format.
//
// Use this package to build a broker, or to inspect and end transactions as an operator. A store has a
// coordinator, which [github.com/oncelog/oncelog.Store.Transactions] returns. The examples of that method
// show how to use it. A program that only writes transactions uses oncelog.Producer instead.
//
// A transactional id goes through these states:
//
//	Empty ─▶ Ongoing ─▶ PrepareCommit ─▶ CompleteCommit ─┐
//	  ▲         │  ▲                                     │
//	  │         └──┼──▶ PrepareAbort ──▶ CompleteAbort ──┤
//	  └────────────┴─────────────────────────────────────┘
//
// # Using the coordinator without a store
//
// Open the logs with [log.Open], implement [Participants] for them, and call [Open]. With version 2 of Kafka's
// transaction protocol, a producer then takes these steps:
//
//  1. Call [Coordinator.InitProducerID] with InitOptions.Wait. It returns the producer's identity, which is a
//     producer id and an epoch.
//  2. Build the batches. In [batch.BuilderOptions], set Producer to that identity, and set Transactional. Set
//     BaseSequence to the number of records already sent to the partition under this identity, which is 0 for the
//     first batch.
//  3. For each batch, call [log.Log.Guard] with tv2 set. If the guard is needed, call [Coordinator.Enlist] next.
//     Then call [log.Log.Append] with the guard in its options.
//  4. When all appends have returned, call [Coordinator.End] with EndOptions.TV2 to commit or abort. It returns the
//     identity for the next transaction, which begins at step 2.
//
// With version 1, the producer calls [Coordinator.AddPartitions] and [Coordinator.AwaitAdded] before it writes to a
// partition. [Coordinator.Verify] replaces Enlist, tv2 and TV2 are false, and the identity stays the same.
// If a transaction of version 2 ends without TV2, Enlist refuses the next one until step 1 is repeated.
//
// If a log fails with an I/O error, open it again and return the new log from Participants.Partition. The coordinator
// keeps running. It writes lost markers again, and refuses the commit of a transaction that has lost records.
//
// A transaction that was ongoing when the process ended is still ongoing after Open, and readers with
// log.ReadCommitted cannot read past it. [Coordinator.InitProducerID] aborts it, and so does [Coordinator.Abort].
// [Coordinator.List] finds such transactions.
//
// Package log describes how to read only the committed records. To stop, close the coordinator before the logs.
//
// # Committing and aborting
//
// The coordinator appends the decision (Prepare…), a marker in each partition, and the
// completion (Complete…), and then waits once for all of them. A transaction is decided
// when the Prepare record is durable. That record is never durable without the data that
// it commits: either the store's journal orders all records, or Participants.Barrier waits
// between the stages. After a crash, Open completes the decided transactions.
//
// Only one goroutine at a time completes a decided transaction. It skips partitions that
// are not available or that it would have to wait for, and their markers are retried in
// the background, so they delay neither other partitions nor other transactions.
//
// # Two-phase commit
//
// Prepare makes an ongoing transaction durable and removes its timeout. Its state stays Ongoing, as in
// Kafka, and is not to be confused with PrepareCommit and PrepareAbort, which are decisions. The coordinator never
// ends a prepared transaction by itself. Its producer can end it with End, the next producer with Resolve, and an
// operator with Force.
//
// # State
//
// The coordinator holds no lock during I/O or while it waits. While a change of a
// transactional id is being written, other requests for that id return ErrConcurrent.
//
// The transaction log is authoritative. The coordinator writes records only to the same open log from which it has
// read its state. After a write with an unknown outcome, and after the log was reopened, the coordinator reads the
// transaction log again before it makes the next decision.
//
// The slices that a method returns belong to the caller, and stay valid.
//
// # Epochs
//
// A producer's identity is its producer id and its epoch. The epoch rises when a producer initializes the
// transactional id. With version 2 of Kafka's transaction protocol it also rises with every transaction, so
// that a late batch, marker, commit or abort cannot affect the next transaction. A transactional id gets a new
// producer id when its epochs run out, and when the transaction log may have lost records in a power loss; see
// Options.Torn.
package txn
