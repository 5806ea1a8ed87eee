// Package logscan reads a partition at rest: one that was closed, or left by a crash, or that
// another process is writing. It is the only place that decides where a log ends.
//
//	Source    describes the partition: its directory, its points, what the journal has of it
//	Gaps      which of its offsets may have no batch; Source.Between says why some have none
//	Batches   reads one segment file, and describes what follows its last whole batch
//	Walk      reads the segments in order, and finds the End (log_end.go has the rules)
//	Plan      the walk from the recovery point on, with which a log is opened
//
// The recovery point divides a log. Above it, whatever is wrong is the trace of a crash: the log
// ends there, and the walk returns the rest as cuts. Below it, the same is damage, and the walk
// asks its Visitor where to continue. A Plan stops at damage, package verify lists it, and
// package repair replaces it. None of them decides on the end, so they agree on it.
//
// Only Source.WritePieces changes files. No type is safe for concurrent use, but a Source can be read
// by several goroutines.
//
// docs/internals/crash-recovery.md has the reasons for the design.
package logscan
