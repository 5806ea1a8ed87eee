// Package clusterchaos is "make cluster-chaos": three real processes, with TLS between them, under
// kills, pauses, cut links and wiped directories. It needs Linux. "make test" runs only the tests of
// its checker.
//
// In TestServe the nodes are "oncelog serve", and programs with three client libraries copy records
// in a chain. In TestEmbedded they are a program with package cluster, since Kafka's protocol has no
// conditional append. Both check:
//
//   - Each record is where it was acknowledged, and reaches the end of the chain once and in order.
//   - A transaction is in all of its partitions or in none, as it was answered.
//   - What a consumer has read from the leader or a follower stays, and all nodes end equal.
//   - Appends, conditional appends, ends of partitions, and commits and reads of a group's offsets are
//     linearizable. Each node has its own callers, so a replaced leader is asked too.
//   - No producer gets a code that says that its transaction or its sequence is forgotten.
//   - Writes are acknowledged while a majority is connected, and no node ends by itself.
//
// The evidence of each run is then falsified in several ways, and the checker must refuse each.
// TestPlanted runs nodes with seeded bugs.
//
// The seed fixes the faults and their order, not their moments. A kill leaves the page cache, so
// power losses are left to package clustersim.
package clusterchaos
