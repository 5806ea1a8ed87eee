// Package work runs the background work of a store. There are two kinds.
//
// A Job is a short piece of work that an append may be waiting for, such as a write-back. The many jobs of a
// store share a few Queues, which keep each job until it has succeeded. Each queue has its own goroutines, so
// that one slow file does not stop the rest. A queue holds jobs and not logs, so an append schedules one with a
// single atomic load, and one queue can hold different kinds of work.
//
// A Task is a standing duty, such as retention, that runs at an interval or after it is woken. Each task has
// a goroutine of its own, so that a slow one delays no other. A task that is overdue from earlier runs of the program
// runs before its first interval has passed, and at the latest in Finish.
//
// Work with much I/O yields to appends at the Pace. A Schedule adds a deadline to that.
//
// Both kinds are declared once, and can be run in two ways. A store starts goroutines, with Queue.Serve and
// Tasks.Start. A store with Options.Manual calls Queue.RunDue and Tasks.RunDue instead. A simulation therefore
// runs the same work as a real store, in a reproducible order.
//
// With Options.Manual, a caller that would wait for a job runs the queues itself, and gets ErrNoSpace if they make no
// progress. Most tasks run at every call of RunDue, because a simulation may never move its clock. The liveness
// test covers the sleeping and the timers.
package work
