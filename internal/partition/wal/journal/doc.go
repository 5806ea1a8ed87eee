// Package journal is the commit journal, which makes appends at level fsync durable: one file
// for all logs of a store, and one flush for all appends that wait in any of them.
//
// # Promise
//
// A log publishes an append to the queue (Handle.Publish) before its readers see it. The
// flusher takes entries from the front of the queue, writes them as one run and syncs once. A
// run counts completely or not at all, and only if the one before it counts. So what Read
// finds after a crash at any moment is a prefix of the queue, over the whole store, and has
// everything that Member.Durable was called for: nothing survives that was published after
// something that is lost.
//
// If a log has a large portion of a run, the flusher first has the log make those bytes durable in
// their segment (RangeSyncer), and the run gets only references to them. Until the run is complete
// they count for nothing, because the journal decides where a log ends.
//
// Left to others: writing the bytes into segments (package log), calling Free when that is
// durable, and what a frame of an unknown topic means (recovery).
//
// # Layout
//
// The file oncelog.journal keeps its length: it is written once with zeros, so
// that a run overwrites written extents and its flush changes no metadata.
// It has two copies of its header, which are written and synced one after the other, so that one is
// always whole. Two halves with runs follow. docs/internals/file-formats.md describes the bytes.
//
// A run counts if session, sequence, chain and position are the expected ones, which those of
// an earlier session or an earlier pass over a half never are. Runs fill one half, then the
// other. A half is used again once Free has written the header that says so, durably and in
// both copies. A run is never split. Freed runs stay in the file until later ones overwrite them,
// or EraseSome does.
//
// Runs may overlap, so a run proves only those earlier runs to be durable that were no longer in
// flight when it was encoded. A missing run is damage if a later header proves it, and otherwise
// ends the journal. A journal that falls idle writes an empty run, which proves all others.
//
// In a cluster there is no file: Options.Commit hands each run to the quorum, and full runs overlap.
//
// # Flushing
//
// See Journal. Lock order: flushMu, then queue.mu or chain.mu, which are leaves. Members are called
// with flushMu held, except for Wake.
//
// The journal has one goroutine, which flushes when no caller does. Temporary ones write large portions and
// runs in flight, and initialize a new file.
//
// The reasons for the design are in journal.md and write-once.md in docs/internals/decisions.
package journal
