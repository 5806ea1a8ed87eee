// Package segment implements the segments of a partition: Kafka's .log files with their
// three indexes.
//
// It lists the files of a partition and applies Kafka's rules about unfinished swaps
// (List), iterates over the batches of a file (Scanner), appends to the active segment,
// seals it, and rebuilds indexes from the batches. The bytes below Segment.Size are
// always complete batches. A Handle from Acquire stays readable until Release, even if
// the segment is deleted meanwhile, and so does a Window, through which readers use the
// file without a copy. Package log assigns offsets, tracks durability and
// producers, and decides when to roll, sync and seal.
//
// An unsealed segment has only its newest index entries in memory. The methods of a Handle
// read the others from their files.
//
// One writer at a time appends to, seals and truncates a segment, under the append lock
// of package log. Any number of readers can acquire it at the same time. They take a lock
// only if a file must be opened.
//
// # Searches
//
// Kafka searches the aborted transactions linearly, which is slow for each read behind one long transaction. oncelog
// skips whole blocks of entries (minima.go in package index) and whole sealed segments instead. This takes half a byte
// of memory per entry, and the file keeps Kafka's format.
//
// A search needs only a few numbers of a sealed segment that it passes over: the greatest timestamp, or the first
// offset of its aborted transactions and the last stable offset at their end. The segment reads these once
// (summary.go), and compares them with the headers of a few batches. It loads its offset and time index only if that
// check fails, or if the search needs its records. The log combines the summaries, so later searches do not walk the
// list of segments.
//
// A search for aborted transactions ends at the first segment whose last stable offset has passed the range. A damaged
// index could end it too early, so the checks on reads cover that offset too.
//
// Timestamps need not grow along a log. The first search by time after a start therefore reads a few hundred bytes of
// each segment before its result. A file with all summaries would save that, but it would be one more file that can be
// wrong.
//
// # Format
//
// A .log file contains batches in offset order, starting at byte 0. While the store is open or after a crash, it may
// end in zeros or in a torn batch. It holds at most 2³¹ − 1 bytes, and offsets up to 2³¹ − 1 above its base. A new
// segment also begins when an append would exceed SegmentBytes, when an index is full, or when the append is SegmentAge
// later than the segment's first batch. That age uses record timestamps if they exist; see log/age.go.
//
// Package index draws the files .index, .timeindex and .txnindex. They get their entries at these points:
//
//	File        When an entry is added
//	.index      A batch gets an entry if more than IndexIntervalBytes were appended before it, counted since the
//	            previous entry or since the log was opened. The entry has the last offset of that batch. Before
//	            Kafka 4.1, it could have the offset of a later batch in the same append.
//	.timeindex  An entry is added with each .index entry and at the end of the segment, if the greatest timestamp
//	            has grown. It has the last offset of the first batch with that timestamp.
//	.txnindex   Each aborted transaction with data in the partition gets one entry, in the segment of its marker.
//	            Its first offset may be in an earlier segment.
//
// # Unfinished replacements
//
// A crash can interrupt compaction or deletion. Startup handles the leftover files as Kafka does:
//
//   - *.deleted files, and indexes without a .log, are removed.
//   - *.cleaned files are incomplete output. They are removed, after every *.swap file at or above their offset.
//   - The remaining *.swap files are complete replacements. All files from their lowest base offset to the end of the
//     highest .log.swap are removed, including snapshots. The swap files are then renamed into place, lowest first, and
//     each .log before its indexes.
//
// A segment that oncelog has cleaned keeps its last batch, if necessary without records and timestamp, so it ends
// exactly where the next segment begins. Erasure replaces a first segment in the same way, with several if it is large,
// and keeps only the headers of batches below the log start, and the markers.
//
// # Cut files
//
// Recovery saves what it cuts in a .cut file, which is never read again. To inspect it, copy it to a segment's name and
// run "oncelog dump". In the name of an .unacked.cut file, <end> is the log end after that recovery. Such a file is
// temporary; see docs/internals/decisions/write-path.md.
//
// The empty batches that a repair writes have count 0 and no base timestamp. They carry the lost batch's producer id,
// epoch and sequence if those are known.
package segment
