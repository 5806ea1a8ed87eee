// Package cleaner compacts logs by Kafka's rules: of each key it keeps the newest record, and
// every record keeps its offset.
//
// A run cleans one log, in as many rounds as its keys need. A round has two passes:
//
//	map      reads the dirty part, and notes the newest offset of each key      mapping.go, keymap.go
//	rewrite  reads the log from its start, and replaces segments, oldest first  rewrite.go, filter.go
//
// A Cleaner decides which logs are due (survey.go), runs them (look.go), and remembers what became
// of them. The Log makes the replacement safe against crashes, readers and its other operations.
//
// # What stays true
//
//   - A record is removed only for a newer one that is committed, undamaged and on the device.
//   - A tombstone gets its horizon only after the older records of its key are gone.
//   - A marker gets its horizon only after all batches of its transaction are gone.
//   - A horizon counts only if this copy of the log was clean below it. In a cluster all copies must
//     have been so for TombstoneAge (progress.go).
//   - The last batch of each producer, of each segment and of the round stays, if need be without
//     records. So a cleaned segment ends where the next one begins, and a missing segment shows.
//
// # Memory
//
// All key maps together take at most Options.MapBytes. A batch is in at most three buffers: as it is
// stored, and in the two between which its records go back and forth. Up to scratchBytes they are
// kept for the next batch, and larger ones are within the bound of package spill. The indexes of the
// segment that is written take as much as those of an active one.
//
// # Steps against crashes
//
//  1. Note the last stable offset, and make a checkpoint, so that the markers below it are on the disk.
//  2. Read the new records with their checksums, and compare the transaction index with the markers. Damage
//     ends the cleaning of this log.
//  3. Empty the journal if it may have batches of these segments. Make a producer snapshot durable at or above
//     their end, and write that end to oncelog.compacted.
//  4. For each group of segments, oldest first, write and sync the replacement as .cleaned, and remove the
//     snapshots below its end. Rename the indexes and then the .log to .swap. Remove the old files, and rename
//     the .log and then the indexes into place. Sync the directory between these steps.
//  5. Record the first dirty offset in cleaner-offset-checkpoint. The runs of a look share these writes, unless an
//     offset falls. A crash before the write only makes the cleaner repeat its rounds.
//
// oncelog.compacted rises before a swap, so that recovery knows what may have changed.
// cleaner-offset-checkpoint rises after the round, because raising it early could remove a tombstone before the
// value that it deletes.
//
// A replacement below 256 KiB may use the space that the cleaner otherwise leaves to appends.
//
// # The key map
//
// A key is known by its SipHash-1-3 with 128 bits of output. An entry has 20 bytes. The table takes 15/16 of
// Options.MapBytes, is filled to 90%, and lives outside the Go heap on Linux. The rest is a bitmap of the
// surviving offsets, with which the second pass drops a batch without decompressing it. By default, the bitmap
// ends a round after 67 million offsets.
//
// docs/internals/decisions/compaction.md has the reasons for the design.
package cleaner
