// Package raftlog is the Raft log of a node: files of entries, and the newest entries in memory.
//
// Append is one write, past the page cache where that is possible, and one sync. Files are allocated
// ahead and used again once they are trimmed, since overwriting costs a fraction of what new
// blocks do. Nothing that was written is changed while it counts: entries are replaced by beginning a
// new file before them.
//
// Load distinguishes a torn last write, which was never acknowledged, from damage, which returns
// ErrDamaged: a write begins only when the one before it is durable, so every write proves the earlier
// ones. Mark writes such a proof for the last entries.
//
// One goroutine calls the methods that change the log, and Entries. All others are safe for
// concurrent use. docs/reference/file-formats.md describes the format.
package raftlog
