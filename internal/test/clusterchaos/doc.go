// Package clusterchaos tests three real processes, with TLS between them. It needs Linux, but no
// privileges. "make test-ci" runs only the tests of its checker.
//
//   - "make cluster-chaos" runs TestServe and TestEmbedded under kills, pauses, cut links, wiped
//     directories, hanging disks, damaged files, zeroed ends of the Raft log and wrong clocks.
//   - "make cluster-upgrade" runs TestUpgrade, which mixes nodes of the last release with new ones.
//   - "make cluster-resume" runs TestResume, which times the clients of three libraries after the
//     leader has failed.
//   - "make cluster-outages" runs TestOutages, which takes every kind of client of five libraries through
//     each outage. Its tables clientRows and outages have a row for each, and its comment has its checks.
//   - "make cluster-sites" runs TestSites, which loses a site again and again, and fails over to its standby. Its
//     comment has its checks. "make bench-standby" runs BenchmarkStandby.
//
// In TestServe the nodes are "oncelog serve", and programs with three client libraries copy records
// in a chain. In TestEmbedded they are a program with package cluster, since Kafka's protocol has no
// conditional append, and the clock of the command cannot be set. All tests but TestOutages and TestSites check:
//
//   - Each record is where it was acknowledged, and reaches the end of the chain once and in order.
//   - A transaction is in all of its partitions or in none, as it was answered.
//   - What a consumer has read from the leader or a follower stays, and all nodes end equal.
//   - A compacted topic keeps the last committed value of each key on every node.
//   - Appends, conditional appends, ends of partitions, and commits and reads of a group's offsets are
//     linearizable. Each node has its own callers, so a replaced leader is asked too.
//   - No producer gets a code that says that its transaction or its sequence is forgotten.
//   - A revoked password or ACL stops working at every node in time, and a valid one is never refused.
//   - Writes are acknowledged while a majority is connected, and no node ends by itself.
//
// Attached consumers must also make progress while a node is cut off or its disk hangs, and damaged
// segments must be repaired.
//
// The evidence of each run is then falsified in several ways, and the checker must refuse each.
// TestPlanted runs nodes with seeded bugs.
//
// A run that fails keeps its directory, which the output names. It has the seed and the faults
// (events), every call with its answer (calls), what the consumers have read (evidence.json, if the run
// got that far), the logs and data of the nodes, and a drawing of calls that are not linearizable.
//
// The seed fixes the faults and their order, not their moments. A kill leaves the page cache, so
// power losses are left to package clustersim.
//
// "make cluster-chaos" plays every fault at least once, and continues for CHAOSTIME. It simulates hanging disks
// with seccomp notifications on Linux 5.7 or later, and its report marks the faults that the machine cannot
// play as skipped. Porcupine checks linearizability. The logs of passing runs are in bin/clients/cluster-chaos.
//
// TestUpgrade lets each version lead, copies data in both directions, and downgrades a node before it finishes
// the upgrade.
package clusterchaos
