// Package costs counts the work of ordinary operations, so that no change makes one of them expensive unnoticed. It
// never times them on a real clock. Each operation runs on stores of several shapes, such as many partitions or many
// aborted transactions, at a usual size and at ten times that. The counts are in costs.txt, whose head explains the
// columns.
//
//	go test ./internal/test/costs -run 'TestCosts/20_commits'  # check one operation
//	go test ./internal/test/costs -short                       # leave out the statements and the wakeups
//	make costs                                                 # rewrite costs.txt
//	make test-bugs PKG=./internal/test/costs                   # check that the table finds its seeded bugs
//	make costs-since COMMIT=95ff4b85                           # compare costs.txt with an earlier commit
//
// # Two checks
//
// A cost grows only with what the operation must touch. Each operation declares that in its needs, and each shape
// declares what its larger size has more of. If the two have something in common, a count may grow fifteen times, and
// otherwise by half. The statements may then grow by only one per cent, so that the shortest loop over all partitions
// fails. Rewriting the file does not silence this check.
//
// A count stays within a quarter of the one in the file. A count that falls so far fails too, because its old value would
// hide a later rise. A few calls, allocations or kilobytes make no difference in either check.
//
// # Add an operation or a shape
//
// Add an entry to operations, brokerOperations, nodeOperations, clusterOperations, commandLines or shapes, and run
// "make costs". This command writes only the rows of one operation:
//
//	go test ./internal/test/costs -run 'TestCosts/20_commits$' -costs.update
//
// Use only the public API, and no helper of another suite, because this folder is copied into earlier releases. Reach a
// newer method through a type assertion or reflection, and count nothing if it is missing. Its rows are then absent.
//
// # How statements are counted
//
// A test cannot read Go's coverage counters while it runs. The suite therefore adds counters of its own to copies of the
// product's source files, compiles itself with them, and repeats each operation in that program. The build takes about
// half a minute of processor time after a change of the product. Statements that depend on the processor or the machine
// are not counted. The command oncelog is built in the same way, and reads a directory on disk. Its rows have only the
// allocations and the statements of that process, whose functions are not inlined.
//
// # Why a busy machine gives the same verdict
//
// An operation gets its own copy of a store in memory, with the usual background work. It runs in a bubble of package
// synctest, with one processor and without garbage collection. Time passes only while all goroutines wait, so the load
// of the machine changes at most their order. A count fails only if it is wrong in five attempts in a row.
//
// A broker and a cluster of one node run in the same way. Three nodes need sockets, and therefore real time. Heartbeats,
// elections and checkpoints then add work at random, so these rows have only the counts of the file system, and the
// least of several rounds. They leave out the two files that a node writes whenever it pauses.
//
// # What it cannot see
//
//   - How long a statement takes. A copy, a checksum or a call of another module counts once, whatever its size. Of the
//     standard library, only package slices is counted. The benchmarks cover such work.
//   - Contention and the batching of concurrent callers, because each operation has one caller.
//   - The network and tiered storage.
//   - Reads in place and direct writes, which the file system in memory does not offer. All reads copy their bytes.
//   - Allocations and statements under the race detector, which empties pools at random.
package costs
