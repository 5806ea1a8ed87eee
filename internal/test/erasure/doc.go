// Package erasure checks that a removed value leaves every file of the data directory within the promised time.
//
// The table in ways_test.go has a row for each way to remove a value. A feature that stores or removes values adds a
// row there. The sweep plays each row in all combinations of the tables in sweep_test.go: on one store and on three
// nodes, with nodes that stop at several moments, while no, small or large batches arrive, and right after another
// removal, which has just started the timers of erasure.
//
// The stores and nodes are the real ones, with their goroutines. They run on a simulated clock, a file system in memory
// and a network in memory. Large batches are written once, so the Raft log refers to segments and links them.
//
// Each run first requires that the search finds the value on every node. It then notes when each node stops showing the
// value, and searches all files of that node when the promised time has passed. A node that was down is searched after
// its return.
//
// Work takes no simulated time, so the sweep checks the sum of the delays, and not the speed of a disk. It does not
// search inside compressed batches, and leaves out the cases for which the manual allows more time.
//
// "go test" plays a sample, and "make erasure" plays all combinations.
package erasure
