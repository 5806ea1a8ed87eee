// Package raftlog is the Raft log of a node: files of entries, and the newest entries in memory.
//
// Append is one write, past the page cache where that is possible, and one sync. Files are allocated
// ahead and used again once they are trimmed, since overwriting costs a fraction of what new
// blocks do. Nothing that was written is changed while it counts: entries are replaced by beginning a
// new file before them.
//
// Start, Flight.Flush and Finish do the same on another goroutine, and allow several writes to be in
// flight. They finish in the order of their start, and only finished writes are part of the log.
//
// Load distinguishes a torn tail, which was never acknowledged, from damage, which returns ErrDamaged.
// Each write records how far the file was durable when it began, and so proves the writes up to there.
// The log ends before the first incomplete write, which is damage if it is proven. Whole writes may
// follow a torn one, so such a file is abandoned, and the log continues in another. Mark writes a
// proof for the last entries.
//
// A full disk returns ErrNoRoom at every step, and leaves the log usable. Settle completes the step that
// cannot be undone.
//
// Creating, allocating and deleting files is left to Prepare, Supply and Tidy, which other goroutines call.
//
// One goroutine calls the methods that change the log, and Entries, ShareOf and Tail. It calls Append,
// Mark, Retire, Begin, Settle and Close only while no write is in flight. All other methods are safe for
// concurrent use. docs/internals/file-formats.md describes the format.
//
// docs/internals/decisions/raft-log.md has the reasons for the design.
package raftlog
