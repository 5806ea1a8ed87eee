// Package ledger has a workload of transactions over tables, and the check that they have the effect of running one after
// the other. The simulator pipelinesim, the kill test and the tests of package cluster run it between their accidents.
//
// # The workload
//
// Requests, a pool and the workers of a pipeline do the same jobs on a few rows in three tables. A job transfers money,
// withdraws it from a joint balance, deposits it after a lookup, goes on or off duty, takes, frees or changes a unique name,
// puts two rows without reading them, or audits rows. Joint balances and duties invite write skew, on rows that exist and on
// absent ones. The functions of requests also fail on what they have read, or panic, and their contexts end at any moment.
//
// Three further pipelines have joins. One only audits. Each of the two others changes the duties in one table, and only reads
// those in the table of the other. Any call of these three may have a Load, so that it cannot replay.
//
// Meanwhile a plain producer overwrites and deletes rows, a foreign transaction holds a row or hides later commits, other
// goroutines look rows up, the tables are compacted, and the tables and the inputs get more partitions.
//
// # The check
//
// No two values of a row are equal, and each transaction sends an event with what it has read and put to a topic with one
// partition. The check searches for an order in which the committed transactions can be replayed one by one, so that each
// reads what it has read and the tables end as they are. From the store it takes only offsets: a transaction takes effect
// between its last event and its marker. A producer's record takes effect between two events around it.
//
// Calls that commit nothing take part in that order. These are lookups, Table.Each, transactions that only read, and errors
// that Transact returns from its function. Each must follow the commits to its rows that had returned before it began. It
// leaves a Promise, which the test keeps across crashes, so it must not have seen anything that a crash can undo.
//
// The check also requires that an acknowledged job is committed, that a job with a definite error is not, and that each
// record of the inputs takes effect once.
package ledger
