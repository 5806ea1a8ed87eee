// Package bench measures oncelog and compares it with minimal reference programs.
//
// Run runs one workload, a Config, and returns a Report. Suite measures the main
// operations, and reports for each its share of the reference's result and whether the project's
// performance goal is met. Compare compares two reports.
//
// # How it measures
//
// The engine and its references, called sides, are measured in one process. They
// alternate, round by round. A figure is the median of the rounds, reported with the smallest
// and the largest. A ratio is the median of the ratios of neighbouring rounds. Every side
// warms up before the first round.
//
// In a closed loop each writer appends as soon as its last append has returned. In an
// open loop (Config.Rate) appends are due at fixed times. Latency counts from the due
// time, not from the start of the call, so that a stall shows in all appends that it
// delays.
//
// References are minimal code in this package, without the engine. The one named "floor"
// copies and checksums batches into memory that is already mapped. The one named "prototype"
// fills a ring buffer in a mapped file, which a goroutine writes to files in pieces of 256 KiB.
// The others perform a write with a flush, a group commit, and a read.
//
// # Files
//
// The package writes to one directory only (Workspace), which must not contain other
// files, and removes it at the end. It prints nothing, and reports its progress to
// Config.Progress.
//
// # Concurrency
//
// Call Run and Suite one at a time: concurrent runs would disturb each other's figures.
package bench
