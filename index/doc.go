// Package index is for tools that read or write Kafka's index files themselves. A program
// that uses a store or a log needs only [AbortedTxn], which fetch results contain, because
// the log maintains its own indexes.
//
// The package implements the three indexes of a segment: Offset maps offsets to
// positions in the segment file, Time maps timestamps to offsets, and Txn lists aborted
// transactions. Their bytes are those of Kafka's .index, .timeindex and .txnindex files.
//
// # Forms
//
// Each of the three index types has two forms:
//
//   - The memory form (New…, Load…, Truncated) belongs to the active segment and grows.
//     Its entries are in chunks of bytes that never move. They have no pointers, so the
//     garbage collector does not scan them. The first append allocates the first chunk,
//     which is small, so that an idle partition costs almost nothing.
//   - The sealed form (View…) reads the bytes of a finished file in place, normally a
//     read-only mapping. It copies nothing and refuses appends. The caller must keep the
//     bytes mapped and unchanged while the view is in use.
//
// # Guarantees
//
// Appended entries never change. A lookup returns an entry that was appended, or the
// start of the segment. Invalid bytes are skipped or result in an error, never in a
// panic, and memory is allocated only for bytes that are present. This package does not
// check whether the entries match the log. The files have no checksum, and after a crash
// their entries above the recovery point must not be trusted. All indexes can be rebuilt
// from the log.
//
// The package does no file I/O: callers pass bytes in, and get them from AppendTo.
//
// # Concurrency
//
// One goroutine at a time may append, while any number read without a lock. A reader sees a prefix of the entries.
// The prefix includes every entry whose append returned before the read, and possibly later entries.
//
// # Format
//
// Entries have a fixed size and follow each other without a header. Numbers are
// big-endian. Offsets are relative to the base offset of the segment, except in
// .txnindex, where they are absolute.
//
//	.index      0         4         8
//	            +---------+---------+
//	            | offset  | pos in  |     offset: the last of the batch that
//	            | − base  | .log    |     starts at pos; both strictly increasing
//	            +---------+---------+
//
//	.timeindex  0                   8        12
//	            +-------------------+---------+
//	            | timestamp, ms     | offset  |   no record up to offset has a
//	            |                   | − base  |   larger timestamp; timestamps
//	            +-------------------+---------+   strictly increasing
//
//	.txnindex   0    2             10             18            26             34
//	            +----+-------------+--------------+-------------+--------------+
//	            | 0  | producer id | first offset | last offset | last stable  |
//	            +----+-------------+--------------+-------------+--------------+
//	            last offset: of the ABORT marker, strictly increasing; first
//	            offset: in no order; last stable: the last stable offset when
//	            the marker was appended, non-decreasing
//
// Kafka preallocates .index and .timeindex, so that the file of an active segment, or one
// left by a crash, ends in zeros. The Load functions stop at these zeros. The View functions accept only files from
// which the zeros were trimmed.
package index
