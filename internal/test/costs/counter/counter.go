// Package counter holds the counts to which the instrumented copy of the product adds. Package costs builds that copy.
// The counts need no lock, because the copy is measured on one processor and without asynchronous preemption.
package counter

var (
	// Statements is the number of executed statements, and of the turns of loops.
	Statements int64
	// Waits is the number of executed statements that wait for a channel or a timer.
	Waits int64
)
