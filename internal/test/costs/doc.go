// Package costs counts the work of ordinary operations, so that no change makes one of them expensive unnoticed. It
// never times them. Each operation runs on stores of several shapes, such as many partitions or many aborted
// transactions, at a usual size and at ten times that. The counts are in costs.txt, whose head explains the columns.
//
//	go test ./internal/test/costs -run 'TestCosts/20_commits'  # check one operation
//	make costs                                                 # rewrite costs.txt
//	make costs-since COMMIT=95ff4b85                           # compare costs.txt with an earlier commit
//
// # Two checks
//
// A cost grows only with what the operation must touch. Each operation declares that in its needs, and each shape
// declares what its larger size has more of. If the two have something in common, a count may grow fifteen times, and
// otherwise by half. Rewriting the file does not silence this check.
//
// A count stays within a quarter of the one in the file. A count that falls so far fails too, because its old value would
// hide a later rise. A few calls, allocations or kilobytes make no difference in either check.
//
// # Add an operation or a shape
//
// Add an entry to operations, nodeOperations, clusterOperations or shapes, and run "make costs". Use only the public API,
// and no helper of another suite, because this folder is copied into earlier releases. Reach a newer method through a
// type assertion, and count nothing if it is missing. Its rows are then absent.
//
// # Why a busy machine gives the same verdict
//
// An operation gets its own copy of a store in memory, with the usual background work. It runs in a bubble of package
// synctest, with one processor and without garbage collection. Time passes only while all goroutines wait, so the load
// of the machine changes at most their order. A count fails only if it is wrong in five attempts in a row.
//
// A cluster of one node runs in the same way. Three nodes need sockets, and therefore real time. Heartbeats, elections
// and checkpoints then add work at random, so these rows have only the counts of the file system, and the least of
// several rounds. They leave out the two files that a node writes whenever it pauses.
//
// # What it cannot see
//
//   - Work of the processor that allocates nothing and calls no file system, such as a loop over all partitions that a
//     producer has used, or over a mapping. Go's coverage counters would show it, but a test cannot read them while it
//     runs, and they need a second build of the product. The benchmarks cover such work.
//   - Waiting, contention and the batching of concurrent callers, because each operation has one caller.
//   - The broker, the network and tiered storage.
//   - Reads in place and direct writes, which the file system in memory does not offer. All reads copy their bytes.
//   - Allocations under the race detector, which empties pools at random.
package costs
