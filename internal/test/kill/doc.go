// Package kill tests recovery on a real disk. It repeatedly kills a working process with
// SIGKILL at a random time, and checks the files from another process. It has only tests.
//
// The child is the test binary, started again. It opens a directory on the machine's file
// system, and many goroutines append to many partitions at both levels, through write
// buffer and journal or on the direct path. Files are so small that every special case
// occurs: segments roll, halves of the journal fill and are freed, memory runs out,
// batches are too large for the journal, and records are deleted. Each goroutine writes
// its intentions and the store's answers to a file, which outlives the process. The
// parent kills the child while it appends, recovers, syncs behind or closes, or when it
// has reached a goal that takes a while, such as a turn of the journal. Then it reads the whole
// directory, and compares it with that file and with everything that it read there
// before. The next child continues with the same directory.
//
// A second test runs a pipeline that consumes, transforms and produces in transactions,
// and checks that each record was processed exactly once. Its work and its checks are in
// package pipeline. A third one does the same for a worker pool, on a store and on a cluster.
// A fourth one kills the writer of a log without a store. TestRunPipeline kills a process that calls
// Store.RunPipeline with the workload of package totals, and TestLedger one that runs package ledger.
//
// TestFailedJournal fails a sync of the journal during a commit. The child then deletes a topic and
// tries to reopen partitions until it is killed, and every transaction must be whole or absent.
//
// With the flag -kill.power, the first two run on ext4 and XFS images whose power is cut with each kill.
// All topics then have fsync durability, and the children also append bulk data.
//
// A life is the history of one directory: several kills, a clean stop, and a verification
// of all files. The seed determines its operations, but not their timing.
//
// "make power-loss" sets -kill.power. The image is a file in a second loop-mounted file system, whose page
// cache acts as the disk's volatile cache. The test shuts that file system down without a flush, so it loses
// both the page cache and the writes that the disk has not flushed. It then mounts both again, and checks the
// guarantees and the files. Two more tests show that the disk really loses an unflushed write, and that a
// portion without its sync is found. Unlike the simulators, this test does not tear single writes on purpose.
package kill
