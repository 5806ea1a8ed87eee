// Package kernel tests a store and a cluster node against what a real kernel does when a disk fails.
// It has only tests. They need Linux and root, and "make kernels" runs them in virtual machines.
//
// A child process commits transactions over two partitions, on ext4 or XFS. The test makes syncs fail,
// fills the disk or cuts its power, and then takes the steps that the manual advises. After each
// start, and again after the file system was mounted anew, both partitions must have the same
// transactions, and among them every one that was acknowledged or seen before.
//
// After a failed sync, the next step is also each command that writes to a directory, and a program that
// wraps the file system.
//
// The node is the only one of its cluster, so that no other node can hide a loss.
//
// These are the faults, each with its next steps:
//   - A thin volume runs full, so that syncs of segments, the journal or the Raft log fail. A restart follows,
//     or a restart while the volume still fails, or Reopen. The commands and four wrappers follow only for
//     segments on ext4.
//   - The kernel fails to write the pages of a killed process, and another program takes the error. A restart
//     follows.
//   - The file system runs full. The store restarts before and after space is freed.
//   - The power is cut. A restart follows.
package kernel
