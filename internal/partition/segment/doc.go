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
package segment
