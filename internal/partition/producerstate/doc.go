// Package producerstate has the state of the producers of one partition: the last five
// batches of each, to recognise retries; their epochs, to fence old producers; ongoing
// transactions; and verification guards. It decides on appends and derives the state from
// the log. The same method Apply serves appends of leaders and replicas, recovery and
// loading. UsedIDs tracks the producer ids of all partitions of a store, and Limit bounds
// their entries.
//
// # Guarantees
//
//   - Check changes nothing. Only Apply and Backfill add a batch, and callers call them after
//     the batch is in the log. A failed append has no effect.
//   - An entry with an ongoing transaction is never expired or evicted.
//   - The cost of FirstUndecided, Check and Apply does not depend on the number of
//     producers and ongoing transactions, except for cache misses. No call rehashes or
//     copies more than one block of 1024 entries.
//   - In steady state nothing is allocated. Only a directory of blocks contains pointers,
//     so the garbage collector does not scan the table.
//
// # Not in this package
//
// The package has no I/O, clock or lock: the caller serialises all calls of a table, and
// passes the time. Package batch checks the content of batches. Package log tracks
// transactions whose marker is above the high watermark ("completed, but not yet
// stable"), and owns the Refusals.
//
// # Rules
//
// Rules for data batches of clients, in this order. E is the entry of the producer id (if
// absent: epoch −1, no batches, no transaction). e, s and l are the batch's epoch, first
// and last sequence:
//
//	D1   E known, e = E.epoch, (s,l) among the five     duplicate: answer the original
//	D16  e = E.epoch, s may lie before the snapshot that E is from  ErrForgotten
//	D2   transactional, none open of (id, e), e < E.epoch           ErrInvalidProducerEpoch
//	D3   transactional, none open of (id, e), guard absent or stale ErrInvalidTxnState
//	D4   e < E.epoch                                                ErrInvalidProducerEpoch
//	D5   verified under transactions v2, E without batches, s ≠ 0   ErrOutOfOrderSequence
//	D6   id unknown, verification saw a lower sequence of e         ErrOutOfOrderSequence
//	D7   id unknown, a lower s of e was refused and will come again  ErrOutOfOrderSequence
//	D15  id unknown, s ≠ 0, a refused batch is not remembered       ErrTooManyProducers
//	D8   e ≠ E.epoch ≠ −1, s ≠ 0                                    ErrOutOfOrderSequence
//	D9   e ≠ E.epoch otherwise                                      accept
//	D10  e = E.epoch, s does not follow the last sequence           ErrOutOfOrderSequence,
//	     or, if all of it is known to be stored                     ErrDuplicateSequence
//	D11  e = E.epoch, in sequence                                   accept
//	D12  accepted, a transaction open, batch not transactional      ErrInvalidTxnState
//	D13  accepted, none open, batch transactional                   begins one
//	D14  accepted, id unknown, not transactional, the Limit is full ErrTooManyProducers
//
// Only D2–D4, D12 and D13 apply to batches of a coordinator (offset commits). Markers of
// a coordinator:
//
//	M1  control batch without a marker                    accept, no effect
//	M6  OnlyOwn, none open of its epoch (v2: of the one
//	    before), or coordinator epoch < E's               ErrNotOwnTxn
//	M2  epoch < E.epoch                                   ErrInvalidProducerEpoch
//	M3  transactions v2, epoch = E.epoch: one open        ErrInvalidProducerEpoch
//	                                      none open       DoneMarker: a retry, answer success, append nothing
//	M4  coordinator epoch < E's                           ErrCoordinatorFenced
//	M5  otherwise                                         accept
//
// With transactions of version 1, a marker can have the epoch of the ongoing transaction.
// Operators end hanging transactions in the same way.
//
// Appends of replicas, recovery and loading accept every batch: the leader has already
// decided, and every log that Kafka stored must load. This has two intended consequences.
// First, a batch with a lower epoch lowers the epoch of the entry. The leader accepted
// that batch because the producer's state had expired, and a replica must be able to
// continue there instead of fencing a producer that the leader accepts. Second, a
// non-transactional batch in an ongoing transaction of its producer advances the sequence
// and leaves the transaction ongoing. Kafka refuses to load such a log.
//
// # Differences from Kafka 4.1
//
// Rules D2, D5 and M3 are those of later versions. Kafka has no D7 up to 4.4. From 4.5 on
// it refuses every first sequence except 0 in a partition that never had a record, which
// breaks producers whose topic was created again. The lowest sequence of a verification
// (D6) applies only to its own epoch and only while the id is unknown. Otherwise D8 and
// D10 determine the expected sequence, and a lower one that was verified and refused, or
// was a retry, would block the right batch. A retry that is older than the five batches
// has its own error, which wraps Kafka's. Kafka has no D16, and refuses such a retry.
// Producers expire by the time of the append, not
// by the time in their records. IdleFile and RestoreIdle carry idle times over a restart.
//
// # Memory
//
// A producer needs 80 bytes in a dense array of blocks, 104 more bytes from its second
// batch on, and about 11 bytes in the index.
//
// A partition may know a million producers, and a Go map of structs with slices would make the garbage collector visit
// each of them. The cost of the blocks and their index is more code than one map.
package producerstate
