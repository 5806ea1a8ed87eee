// Package consumerfilter filters the batches of a partition as Kafka's Java consumer does.
// It returns the records from a position on, and skips control records and, at
// read_committed, the batches of aborted transactions. Each fetch result lists the
// aborted transactions in its batches, so a Filter keeps no state about transactions from
// one result to the next.
package consumerfilter
