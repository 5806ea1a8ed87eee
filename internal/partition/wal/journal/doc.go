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
// Blocks have 4 KiB; numbers are little-endian.
//
//	block 0   header, first copy      ┐ written and synced one after the
//	block 1   header, second copy     ┘ other: one is always whole
//	half 0    runs, each at a block boundary
//	half 1    runs
//
//	header    "oncelog journal\0", version u32, half that is first u32,
//	          write number of the header u64, session u64, bytes of a half u64,
//	          sequence of the first run u64, chain before it u64,
//	          number of runs u64 (rescue file only), store 16 B, owners (rescue
//	          file only, see Owner), zeros,
//	          at 4088 xxhash64 of the 4088 bytes before it
//	run       header 64 B, frame headers 72 B each, the bytes of the frames in
//	          the same order, xxhash64 of all of it u64, zeros to the boundary
//	run head  "oncerun1", session u64, sequence u64, chain u64 (the xxhash64
//	          that ends the run before), size u64 (without the zeros), position
//	          in the file u64, frames u32, number of earlier runs in flight u32,
//	          xxhash64 of these 56 bytes
//	frame     topic 16 B, partition u32, kind u8, zeros 3 B, segment u64,
//	          position u64, length u64, first offset u64, next offset u64,
//	          CRC u32, zeros u32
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
