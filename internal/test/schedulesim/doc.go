// Package schedulesim tests the five rules of Store.RunTimers. It runs on a file system in memory.
//
// A history has a few lives of a store. In each, two writers schedule, replace and cancel timers in transactions, of which
// some abort and some stay ongoing beyond their timers. The timers run and are sometimes stopped, replaced by a second call
// or robbed of their offsets. Their table is compacted all the time, and the clock makes steps in both directions. A life
// ends at a random file operation, with a kill, a power loss or a failed sync. Every second history has a low
// PendingMax, and stops that leave a backlog above it, instead of the steps of the clock. The writers' clock may be wrong.
//
// A last life moves the clock beyond all timers. A ledger of the requests then checks the destination:
//
//  1. Each request is stored if and only if the order in its transaction is, and only stored ones are delivered.
//  2. None is delivered twice, the last one for each id is delivered, and what a consumer has seen is still there.
//  3. No timestamp is before its timer's time, or after the highest time that the clock has shown.
//  4. None is delivered whose successor was appended before the clock had reached its time.
//  5. The timers that were appended before their times are in order in each partition.
//
// A timer may be a dead letter only if the limit was reached without the timers that were due when it was sent.
//
// The real goroutines run on the simulated clock of package synctest. A seed fixes the store and the ends of its lives, but
// not the requests or the order of the goroutines. Add -count=1000 to repeat a failure. The test fails if no crash has left
// an ongoing transaction in the table. It leaves out clusters, tiered storage and other dead letters.
package schedulesim
