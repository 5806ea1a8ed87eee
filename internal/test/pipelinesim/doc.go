// Package pipelinesim tests that Store.RunPipeline processes each record exactly once while its commits overlap. It
// runs on a file system in memory. The seeds take turns with four workloads. That of package totals keeps state in its
// handler. The second adds up two inputs in windows of time, with MoreTopics, Flush and Tick. The third keeps the totals
// in a table, deletes keys and joins, while other goroutines look keys up, rewrite the joined table and compact all tables.
// The fourth is that of package ledger, whose histories differ as the last section says.
//
// A history has a few lives of a store, and each life has a few rounds. In a round, a call with a random number of
// workers runs while transactions add input, and a consumer follows the output. At a random file operation or record,
// one event strikes: a crash, a failed sync, a full disk, a second call, an error of the handler, Flush or Tick,
// the end of the context, or a new input partition. A life ends with a kill or a power loss, and sometimes with Close. Stores with os
// durability, or with such an input, lose no power.
//
// Each call checks the store in its Load, so after every event and before any record is handled again:
//
//   - Each committed input record below the group's offset has exactly one output, in order, and no other has any.
//     The totals are those of these records. With windows, the sums are those of these records, each window is closed
//     at most once, and no other record belongs to a closed window.
//   - No transaction of a former worker is ongoing.
//   - The output that the consumer has seen at ReadCommitted is still there, and so is each total that a lookup has returned.
//   - If a call with StopAtEnd has returned nil, all input from before that call has its output. Often the disk dies
//     at the moment of that return.
//
// Also, no call sees a record twice, and a call returns an error only if its event explains that.
//
// The real goroutines run on the simulated clock of package synctest. That clock stands still while a goroutine waits
// for a mutex, so a slow sync yields the processor instead of sleeping. The test counts the commits that were not
// durable when their worker handled the next record, and fails if there were none.
//
// A seed fixes the store and the events, but not the records or the order of the goroutines. Add -count=1000 to
// repeat a failure. The test leaves out clusters, tiered storage and timeouts of transactions.
//
// # Ledgers
//
// Package ledger describes its workload and its check, which begins each round. A round has up to 64 callers beside a pool
// and four pipelines. Its event is a crash, a failed sync, a full disk, the end of the context, a foreign transaction that
// stays ongoing for over a minute, or a failed sync in a table that Store.Reopen follows. Again, a call may fail only if the
// event explains that. Half of these histories run on the real clock, and only their disks fail without a crash.
package pipelinesim
