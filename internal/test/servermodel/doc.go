// Command servermodel predicts the engine's throughput on a server with many cores and an NVMe drive.
// "make bench-model" builds and runs it.
//
// The real engine runs in virtual time, on a file system that takes as long as such a server would. Its figures are
// modelled, and the model was never compared with a real server. Only the kernel, the drive, the journal's hash and
// a fixed preparation of each operation take time. Locks and the rest of the engine cost nothing, and each goroutine
// has a core, so a rate is an upper bound. The model shows whether the engine keeps the drive busy, and it gives
// nearly the same figures on any machine and under any load.
//
// Each row is compared with bare writers that write each byte once. A batch that goes through the journal is
// written twice, so its share cannot exceed 0.5 once the drive is the limit. The exit status is 1 if a row misses
// its required share, and 2 after an error.
//
// The program has four parts:
//   - Package nvme models the drive, the kernel and the file system.
//   - Package load has the writers, and measures them.
//   - Command modelround runs one round, with the virtual clock of Go's build tag faketime.
//   - This command has the rows, and starts modelround for each round. It keeps the real clock, so that it can end
//     a round in which a spinning goroutine has stopped the virtual one.
//
// All files of a round are in the memory of its process, so nothing remains of it on disk.
package main
