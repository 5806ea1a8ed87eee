package bench

import (
	"fmt"
	"path/filepath"
)

// keyedTransactions is the work of a service that writes to an ordinary topic: one keyed record in each transaction.
var keyedTransactions = Config{Workload: Txn, Partitions: 100, Bytes: 128 << 20, isKeyed: true}

// transactionTrials returns the trials of goal P9. They measure the latency of one
// producer, from the begin of a transaction until readers see it, how many transactions
// share a flush, and what it costs to accept a record of a queue in each.
func transactionTrials(s *scale) []trial {
	var trials []trial
	for _, shape := range []struct{ records, partitions int }{{1, 1}, {10, 10}, {1, 100}} {
		limit := atMost(1.5)
		limit.none = shape.partitions == 100 // their processor time alone is as long as a fast flush
		trials = append(trials, trial{
			config: Config{Workload: Txn, RecordsPerBatch: shape.records, Partitions: shape.partitions, Bytes: 128 << 20},
			goals: []goal{{id: fmt.Sprintf("P9/%dx%d", shape.records, shape.partitions),
				what:   fmt.Sprintf("median latency, %s in %s", counted(shape.records*shape.partitions, "record"), counted(shape.partitions, "partition")),
				metric: MetricP50, reference: "raw flush", bound: limit}},
		})
	}
	return append(trials, trial{
		config: keyedTransactions,
		goals: []goal{{id: "P9/keyed", what: "median latency, 1 keyed record, 100 partitions", metric: MetricP50,
			reference: "raw flush", bound: atMost(1.5)}},
	}, trial{
		config: Config{Workload: Txn, Writers: 64, Partitions: 1, Bytes: 128 << 20},
		goals: []goal{{id: "P9/64", what: "disk flushes per transaction, 64 producers", metric: unitFlushes,
			engine: "flushes", bound: atMost(0.05)}, serialRow("P9/64", "transaction, 64 producers")},
	}, trial{config: Config{Workload: Txn, Writers: 64, Partitions: 1, Bytes: min(s.burst*4, 256<<20)}, sides: queueSides})
}

// growthTrials returns trials that compare the cost of a transaction while few and while
// many others exist. They run at level os, because a flush would hide the difference.
func growthTrials(s *scale) []trial {
	c := Config{Workload: Txn, RecordBytes: 100, Level: "os", Transactions: s.transactions, Bytes: 16 << 20}
	linear := c
	linear.Rounds = min(s.rounds, 3)
	return []trial{{config: c, sides: growthSides}, {config: linear, sides: linearSides}}
}

// transactionAllocationSides returns the side and goal of P12 for transactions.
func transactionAllocationSides(c *Config, dir string) ([]namedSide, []goal) {
	return []namedSide{steadySide("transaction", unitAllocs, c.Producers, transactionAllocations(c, filepath.Join(dir, "transaction")))},
		[]goal{{id: "P12/transaction", what: "allocations per transaction in 2 partitions", metric: unitAllocs, engine: "transaction", bound: noAllocations}}
}
