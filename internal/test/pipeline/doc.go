// Package pipeline is an exactly-once workload that can be interrupted at any time. It
// consumes numbered records, transforms each, and produces the results and the offsets in
// one transaction. From the content of a data directory it checks whether each record was
// processed exactly once.
//
// A Plan determines input and output, so that several processes can continue the same
// work and Check knows the expected result. A Run is the work of one process. It appends
// the input, and its workers transform it through the public API of a store. Each worker
// has its own transactional id and input partitions. Workers cause the failures of real
// programs on purpose: they abort and repeat transactions, and are fenced by a second
// producer with their id, before or during a commit. They write their intentions and the
// store's answers to Notes, which outlive the process. A State is the content of a
// directory at both isolation levels, and Check compares it with the notes.
//
// Tests kill processes during this work.
package pipeline
