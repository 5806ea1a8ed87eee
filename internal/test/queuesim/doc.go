// Package queuesim tests queues against a simple model of their guarantees. In random histories, workers
// receive records, acknowledge or delay them, renew their locks, and accept them in transactions that are committed,
// aborted, cancelled, prepared, fenced or timed out. Locks expire, queues are closed, records are deleted, and the
// state topic is trimmed. The process or the power fails at any operation of the file system, also during recovery,
// and the jobs of some records kill the process as soon as they begin. Some records go through the code of a worker
// pool, where their jobs succeed, fail, panic, are given up, are interrupted, or are postponed for an outage.
//
// # How a history runs
//
// Everything happens on one goroutine and with one random source, so a seed reproduces a history exactly. The
// store runs without background goroutines, in either durability mode or a mix of both, with a commit journal
// and without.
//
// A history consists of lives. A life opens the store, compares it with the model, works, and ends cleanly or
// with a crash. The last life ends all transactions and empties the queue.
//
// # What is checked
//
//   - A record that was accepted or rejected is never delivered again, and neither is one whose transaction
//     has committed. Only a power loss in a store that uses only os durability may undo that.
//   - No record is delivered while a worker or an ongoing transaction holds its lock.
//   - No record is skipped: a queue that has nothing to deliver has no available record in the model.
//   - A worker can acknowledge and commit if and only if it holds the lock.
//   - The output of a transaction is committed together with its acknowledgements, or neither is.
//   - Delivery counts rise by one and stay within the limit, and each rejected record has one dead letter.
//   - A clean stop costs no delivery, and a crash costs one. A job that kills the process is given up after a
//     bounded number of crashes, and no record is given up for a crash that it met next to another one.
//   - A delayed record is delivered at the end of its delay and not before, also after a restart.
//   - A job that a pool postpones waits too, and loses no attempt. If a transaction still has it, the outcome of
//     that transaction decides.
//   - Kafka, which applies the records of the state topic regardless of their transactions, would skip no
//     record. After a clean stop it would also deliver no accepted one.
//
// # What is left out
//
// Disks have no other failures than crashes. Topics are not deleted or compacted. There is no broker and no cluster.
// The goroutines of a pool, which renew locks and end attempts that take too long, do not run.
//
// # How the model is tested
//
// TestPlanted shows that the seeded bugs of internal/test/bugs are found.
package queuesim
