// Package releases tests that the stores of earlier releases open whole. They are in
// testdata/releases, written by the library, the broker, the only node of a cluster and a cluster of
// three nodes, each closed and killed. Others have a quota and prepared transactions, pending timers, a stopped pipeline
// and a pool's dead letters, a bucket, a standby, or Raft logs that refer to the segments. The expected values come from the programs
// that filled them, which are in the same directory.
//
// Package clusterchaos runs an earlier release together with this one.
// The tests TestOld… do that for two-phase commit and tiered storage, and need the command of that release.
//
// The stored nodes know each other by the local ports 26391 to 26393, so runs on one machine exclude each other
// by listening on port 26390.
package releases
