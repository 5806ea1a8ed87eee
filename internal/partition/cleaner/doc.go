// Package cleaner compacts logs by Kafka's rules: of each key it keeps the newest record, and
// every record keeps its offset.
//
// A run cleans one log, in as many rounds as its keys need. A round has two passes:
//
//	map      reads the dirty part, and notes the newest offset of each key      mapping.go, keymap.go
//	rewrite  reads the log from its start, and replaces segments, oldest first  rewrite.go, filter.go
//
// A Cleaner decides which logs are due (survey.go), runs them (look.go), and remembers what became
// of them. The Log makes the replacement safe against crashes, readers and its other operations. hurry.go describes
// how the work keeps to the deadline of a store that closes.
//
// # What stays true
//
//   - A record is removed only for a newer one that is committed, undamaged and on the device.
//   - A tombstone gets its horizon only after the older records of its key are gone.
//   - A tombstone stays until every pipeline has read it. A pipeline that begins later does not need the tombstones
//     that have a horizon, so each node of a cluster may decide by the offsets that it has.
//   - A marker gets its horizon only after all batches of its transaction are gone. Unlike in Kafka, the horizon of a
//     commit is at most ten minutes away.
//   - A horizon counts only if this copy of the log was clean below it. In a cluster all copies must
//     have been so for the age that gave the horizon (progress.go).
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
// The rename to .swap is the commit point, so after a crash each segment is either the old or the new version. A crash
// can repeat about five seconds of finished cleaning. Old files are only unlinked, so readers and backups that have
// them open continue. If the disk fills up, the cleaner removes its output and stops. A replacement below 256 KiB may
// use the space that the cleaner otherwise leaves to appends.
//
// The swap uses Kafka's .cleaned and .swap names, so Kafka can complete or undo it. The names imply the replaced range
// through the last batch, so each replacement keeps at least that batch's header.
//
// A swap costs six directory syncs where Kafka needs one. It also empties the journal first, so that no recovery
// compares the journal with cleaned segments.
//
// # The key map
//
// A key is known by its SipHash-1-3 with 128 bits of output. An entry has 20 bytes. The table takes 15/16 of
// Options.MapBytes, is filled to 90%, and lives outside the Go heap on Linux. The rest is a bitmap of the
// surviving offsets, with which the second pass drops a batch without decompressing it. By default, the bitmap
// ends a round after 67 million offsets.
//
// Kafka stores MD5 digests, but two keys with the same MD5 can be crafted in seconds, and one would then delete the
// other. The secret of SipHash is drawn for each round after the records were written. Only chance collisions remain:
// with 10¹⁰ lookups in a full default map, their probability is about 2·10⁻²². Comparing whole keys would need
// unbounded memory or random reads, and hash/maphash promises nothing against chosen keys.
//
// # Pace
//
// The cleaner yields to appends at the work.Pace. While they are being flushed, it works in small steps and pauses
// between them. Larger writes delay appends, and smaller ones slow the cleaner down for little gain. The runs of a look
// do not pause while they lose their lead over the writers of compacted logs, or the disk would fill up.
//
// # Erasure
//
// Records that DeleteRecords leaves in the first segment must be erased too. An application that deletes what it has
// processed does this all the time, so copying the rest of a 1 GiB segment for each deletion is too expensive.
//
// The first erasure in a segment therefore replaces it with parts that double in size. Each later erasure rewrites only
// the part that contains the log start, so it copies about as much as was deleted since the split. The parts are
// ordinary segments, and replace the old one through the swap of compaction, so Kafka can read them and can complete or
// undo an interrupted split.
//
// The first deletion in a segment still copies all of it, and a 1 GiB segment becomes twelve until compaction joins
// them again. Deleting a whole segment in small steps writes it about once for every two of its parts. Each rewrite
// takes several syncs, which adds up over thousands of partitions.
//
// Rewrites are limited to 16 MiB/s on average, and wait for a running compaction of the partition. In a cluster,
// ordinary retention also causes them on a follower whose segments end at other offsets than the leader's. If they need
// more than that rate, erasure falls behind.
//
// Overwriting the deleted batches with empty ones would write only the deleted bytes, but it has three problems:
//
//   - A power loss can tear the write, and invalid bytes below the recovery point are damage for both Kafka and
//     oncelog.
//   - A backup shares sealed segments through hard links, and would lose the records too. A reader could send a
//     half-written batch after it has verified the checksum.
//   - A batch without records is only a header. Filling the space of a deleted batch needs padding or made-up records,
//     and a batch that is deleted in part can grow when it is compressed again.
package cleaner
