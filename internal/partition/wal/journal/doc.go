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
// The file oncelog.journal keeps its length: it is written once with zeros, so that a run overwrites written extents
// and its flush changes no metadata. It has two copies of its header, which are written and synced one after the other,
// so that one is always whole. Two halves with runs follow.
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
// # Format
//
// Numbers are little-endian and not negative, blocks have 4,096 bytes, and xxHash64 uses seed 0. Blocks 0 and 1 are the
// two copies of the header, and the two halves fill the rest of the file exactly. Use the valid copy with the higher
// write number. The codecs are in header.go, run.go and frame.go.
//
//	 Byte  Size  Header field
//	    0    16  "oncelog journal" and a zero byte
//	   16     4  Version, 1. A newer version in either copy is refused.
//	   20     4  The half that has the oldest run, 0 or 1
//	   24     8  Write number of this header
//	   32     8  Session, a random number that changes each time the journal starts
//	   40     8  Size of one half, in bytes of whole blocks
//	   48     8  Sequence number of the oldest run, which is never 0
//	   56     8  Chain value that the oldest run must have
//	   64     8  Number of runs, in a rescue file only
//	   72    16  Store id, as in the field "memory" of the manifest. It is 0 in a rescue file.
//	4,088     8  xxHash64 of the preceding 4,088 bytes
//
// A run is what one flush writes. It starts at a block boundary and never spans both halves. It consists of a 64-byte
// run header, a 72-byte header for each frame, the data of the frames in the same order, and an xxHash64 of all of
// these. Zeros pad it to the next block.
//
//	Byte  Size  Run header field
//	   0     8  "oncerun1"
//	   8     8  Session
//	  16     8  Sequence number, one more than that of the previous run
//	  24     8  Chain value, which is the final checksum of the previous run
//	  32     8  Size of the run, including its checksum but not its padding
//	  40     8  Position of the run in the file
//	  48     4  Number of frames, which may be 0
//	  52     4  Number of earlier runs that were still in flight. It is 0 unless runs overlap.
//	  56     8  xxHash64 of the preceding 56 bytes
//
//	Byte  Size  Frame header field
//	   0    16  Topic id. A topic without one has 8 zero bytes and the big-endian xxHash64 of its name.
//	  16     4  Partition
//	  20     1  Kind, followed by 3 zero bytes
//	  24     8  Base offset of the segment
//	  32     8  Position in the segment
//	  40     8  Length in the segment
//	  48     8  First offset
//	  56     8  Offset after the last record
//	  64     4  The batch's CRC for kind 2, followed by 4 zero bytes
//
//	Kind  Meaning
//	   1  The run contains the whole batches that belong at this position and length. Only this kind has data.
//	   2  One batch was already synced at this position of the segment.
//	   3  The partition was truncated at this offset and position, which voids earlier frames from there on.
//	   4  Frames of this partition were lost. This kind occurs only in a rescue file.
//
// Frames of the kinds 3 and 4 have the length 0, and their two offsets are equal. A truncation can shorten a frame of
// kind 1, but never divides a batch.
//
// To read the journal, begin at the start of the half that the header names. Accept each run whose checksums are right
// and whose session, sequence number, chain value and position are the expected ones. If the next run is not in this
// half, look for it at the start of the other half. The first run that is missing or invalid ends the journal.
//
// The journal is damaged instead if a later run proves that run. A run proves all runs whose sequence number is below
// its own minus its number of runs in flight. So search the blocks behind both places for a valid run header that has
// this session and its own position; walker.checkEnd says how far. A size or a frame that is impossible although its
// checksum is right is damage too.
//
// Frames apply to the partition that has their topic id in the manifest. Ignore those of segments that begin below the
// offset in the partition's oncelog.compacted, because the cleaner may have replaced these files.
//
// The file oncelog.rescue has the same layout, with the magic "oncelog rescue" and two zero bytes. All its runs are in
// one region, whose size is in the field for the size of a half, and none of them may be missing. From byte 88, its
// header lists the partitions that have frames, as rescue_owners.go describes.
//
// # Flushing
//
// See Journal. Lock order: flushMu, then queue.mu or chain.mu, which are leaves. Members are called
// with flushMu held, except for Wake.
//
// The journal has one goroutine, which flushes when no caller does. Temporary ones write large portions and
// runs in flight, and initialize a new file.
//
// docs/internals/crash-recovery.md has the rules of recovery. The reasons for the design are in
// docs/internals/decisions/write-path.md.
package journal
