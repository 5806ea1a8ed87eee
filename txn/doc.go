// Package txn is the transaction coordinator. It assigns producer ids and epochs, records
// the partitions of each transaction, decides to commit or abort, and writes the markers
// to all partitions. Its state is in the topic __transaction_state, in Kafka's format.
//
//	Empty ─▶ Ongoing ─▶ PrepareCommit ─▶ CompleteCommit ─┐
//	  ▲         │  ▲                                     │
//	  │         └──┼──▶ PrepareAbort ──▶ CompleteAbort ──┤
//	  └────────────┴─────────────────────────────────────┘
//
// # Committing and aborting
//
// The coordinator publishes the decision (Prepare…), a marker in each partition, and the
// completion (Complete…), and then waits once for all of them. A transaction is decided
// when the Prepare record is durable. That record is never durable without the data that
// it commits: either one commit journal orders all records, or Participants.Barrier waits
// between the stages. After a crash, Open completes the decided transactions.
//
// Only one goroutine at a time completes a decided transaction. It skips partitions that
// are not available or that it would have to wait for, and their markers are retried in
// the background. So they delay neither other partitions nor other transactions. No lock
// is held while waiting.
//
// # State
//
// Decisions are pure functions (decide.go). Only entry.apply changes state, for requests
// and when the log is read. A hash distributes the ids over several locks. No lock is
// held during I/O or while waiting. Instead the id has a pending state, and other
// requests for it return ErrConcurrent.
//
// The transaction log is authoritative. Records are written only to the log from which
// the state was read. After a write with an unknown outcome, and after the log was
// reopened, the coordinator reads it again before the next decision.
//
// # Epochs
//
// A producer's epoch rises when the producer is initialised. With transactions of version
// 2 it also rises with every transaction, so that a late batch, marker, commit or abort
// cannot affect the next transaction. After its last epoch, a transactional id gets
// another producer id. So does every id whose records the transaction log may have lost
// in a power loss; see Options.Torn.
package txn
