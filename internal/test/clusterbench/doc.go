// Command clusterbench measures how close three nodes come to what their links and disks allow. "make bench-cluster"
// runs it. It needs Linux and root, and the programs of iproute2, util-linux and e2fsprogs.
//
// The defaults are a hundredth of servers with links of 10 or 25 Gbit/s and a disk of 2 GB/s, so the benchmark needs
// less than one core. Other work on the machine still lowers its results. It cannot show the limits of processors or
// of real drives.
//
// The leader sends each byte to two followers, and each node writes each byte at least once. The bound is therefore
// half of the link's rate or the disk's rate, whichever is less. It leaves nothing for the headers of TCP and TLS.
// Small batches are written twice, and so reach at most half of the disk's rate.
//
// Each round founds a new cluster, and produces a fixed volume while a consumer on each follower reads it. The round
// ends when the consumers have all records and the disks have stopped writing, so that neither buffers nor a follower
// that lags can raise the result.
//
// # What it creates
//
// Each node has a network namespace, whose link to a bridge is limited by tbf in both directions. Its disk is a loop
// device over memory, and a control group limits the writes. Version 1 of control groups does not limit what the
// kernel writes back by itself, so a round fails if a disk was faster than its limit.
//
// The benchmark runs in a child process with private namespaces for the network and for mounts. They have no route to
// any other network, and the kernel removes them with all their devices when that process ends. The parent only
// creates and removes the control group. If the parent is killed with SIGKILL, that empty group stays behind.
package main
