package log

// This file explains why a crash at any point leaves a log that keeps its guarantees. docs/internals/crash-recovery.md
// has the assumptions and the rules of appends, and internal/store/catalog/doc_recovery.go has the rules for a whole
// store. The comments of the functions that are named here list the exact steps.
//
// # Recovering a log
//
// The journal, the rescue file and oncelog.tail yield pieces, which are bytes at a position in a segment. Each log is
// first examined as if the pieces were already in its files. From the last trusted index entry on, every batch is
// checked for its framing, its checksum and consecutive offsets. With fsync durability, the log ends where the journal
// says, or at the recovery point if that is later. With os durability, it ends at the first invalid batch.
//
// Recovery then writes; see Log.recover. It syncs a copy of everything before it cuts it. It removes the producer
// snapshots above the log end, which would become valid again once the log has grown. It moves the recovery point only
// after it has rewritten and synced everything above the old one. The batches of an idle log, which took no append
// since it was last opened, are not rewritten.
//
// After a restart, each producer's epoch, last sequence and last batch are known. Its earlier batches are found in the
// log if it retries one; see retry_search.go.
//
// # Torn tails and damage
//
// The recovery point separates torn tails from damage, including in a directory from Kafka.
//
// At or above the recovery point, recovery cuts the log at the first incomplete batch, wrong checksum or discontinuous
// offset. With fsync durability, it also cuts complete batches that the journal does not have. All later batches go
// too, because they may depend on what was lost. Everything except trailing zeros is saved in a .cut file and reported
// by EventTailCut, which is no loss if the cut only removes interrupted appends. A gap between segments is cut in the
// same way, unless Kafka wrote or compacted the log. In that case the log is kept, and readers get an error in the gap
// unless compaction explains it. After a crash of Kafka, compaction explains more, because its cleaner may have been
// interrupted.
//
// Below the recovery point, nothing is ever changed. Each item of this list has a finding and its result:
//
//   - Startup finds invalid bytes, or a base offset or leader epoch that contradicts its neighbors. Appends return a
//     *CorruptionError with the file, position, offset and next readable offset. Readers get it at the damage.
//   - A reader finds invalid bytes. The read returns the batches before them, and then a *CorruptionError.
//   - A segment is missing. Readers get a *CorruptionError, and appends continue.
//   - The first segment of a Kafka partition is missing, and it may be in tiered storage. Readers get a *RemoteError.
//   - The log ends below its recovery point, and a clean stop, oncelog's checksum of that point or another file proves
//     that it was longer. The partition is damaged, because offsets would be reused. So it is if a gap reaches across
//     a point that oncelog has recorded; see point.go in package logscan.
//   - The log ends below a recovery point without such proof. EventPointBeyondEnd is reported, because Kafka truncates
//     without recording it immediately.
//   - A file cannot be read. The partition is unavailable until Reopen. A shortage of descriptors, memory or space
//     fails Open.
//   - The log has messages in format 0 or 1. The partition returns batch.ErrLegacyMagic.
//
// Indexes and other derived files are rebuilt. Package layout says for each file what its loss means.
//
// # Interrupted appends
//
// Large batches and large portions of a run reach their segment before the journal refers to them, so an ordinary crash
// leaves whole or torn batches after the journal's end. Recovery treats a cut as such if the log ends exactly where the
// journal says, and no other file suggests a wrong recovery point or a crash of Kafka; see unjournaled.go in package
// logscan.
//
// No client can know of such batches, so their cut causes no warning and starts no leader epoch. Their copy,
// *.unacked.cut, is temporary; see docs/internals/decisions/write-path.md. If the journal's last run is incomplete, it
// may have been damaged after its sync, so the warning and the new epoch remain. recover_cut.go has the rules for a
// full disk.
//
// Two kinds of damage can pass for interrupted appends: a run that has vanished without a trace, if the crash came
// within milliseconds of it, and a recovery point that was lowered in a file without a checksum, if no producer
// snapshot lies above it.
//
// # Deferred syncs
//
// After a process crash, the page cache still has everything, and os durability promises no more than that. To start
// faster, a store therefore leaves some syncs to a background task:
//
//   - After a process crash without a reboot, an os log other than an internal topic defers its rewrite and its syncs.
//     Readers see everything, but FrontierDurable stays at the recovery point.
//   - A log that ends at its recovery point defers the syncs of its metadata.
//
// Sync, Close or any request for fsync durability performs the deferred work sooner. The batches are checked again
// while they are rewritten, and an error fails the partition. A crash in the meantime has the same effect as one before
// the restart.
//
// Nothing is deferred if a power loss could then bring back valid batches that were removed, or on a cluster node; see
// loader.choosePace. The cost of deferring is that a failing disk shows up as a failed partition shortly after startup,
// and that the backlog is read a second time.
//
// The backlog is unbounded by default. Appends with os durability do not wait for checkpoints, because a bound on the
// backlog slows bursts down. Startup checks the whole backlog in one pass through a mapping. Checking only the headers
// would serve pages that the kernel failed to write and dropped. Extra recovery points that last until the next reboot
// would add a second boundary between torn tails and damage.
//
// # Rolling a segment
//
// If a power loss removes a new segment, recovery recreates it from the journal or oncelog.tail. The old segment is
// sealed in the background; see Log.seal. A crash in the middle leaves only zeros, which recovery removes, or missing
// indexes, which it rebuilds.
//
// The producer snapshot comes last, because a snapshot ahead of the synced log would answer the retry of a lost batch
// as a duplicate. If it is skipped, replay starts at the previous one. The recovery point never passes an unsealed
// segment, because recovery trusts the indexes below it. On a full disk, a segment is sealed without index files.
//
// # Checkpoints
//
// A checkpoint writes the buffer only as far as the journal has it, and records the recovery points last. A crash
// before that step leaves the older points, which are still true.
//
// # Truncation
//
// A truncation removes a suffix at or above the high watermark, or with Rewind also below it; see Log.truncateAt.
// Appends wait meanwhile, and neither the high watermark nor the durable frontier passes the truncation's offset.
//
// It lowers the recovery point first, and makes the truncation durable in the journal and oncelog.tail, so that a power
// loss cannot bring the suffix back. It removes segments from last to first, so that there is never a hole. After a
// crash, the removed batches may be back, but Truncate had not returned, so the caller repeats it. The index files keep
// their removed entries until the next checkpoint, because recovery ignores entries above the recovery point.
//
// Reset removes all segments in the same order, and then records the new start. A log without segments begins at its
// recorded start, so recovery needs no rule for it.
//
// # Deleting records
//
// DeleteRecords and retention raise the log start; see start.go. They first make a checkpoint, and then record the new
// start. They only flush instead if the disk is full, or if a log from Open removes no segment. From there on, the
// deleted records never come back.
//
// Segments are removed only once a producer snapshot is durable between the first remaining segment and the high
// watermark, because it becomes the only record of sequence numbers. If there is no space for it, the segments stay,
// unless the log has neither a store nor a producer.
//
// Losing that snapshot would let a retry be stored twice. A log therefore keeps the newest two snapshots, and also the
// newest one that a recovery or a truncation would start from. Kafka keeps one per segment.
//
// Package freeing frees the blocks of a large segment afterwards. It shortens the file only once its removal is
// durable, so a power loss never leaves a shortened file under its old name.
//
// # Checks on reads
//
// Every read checks the lengths, base offsets and leader epochs of all batch headers. Scan and the broker also verify
// every checksum each time, because remembering verified ranges would miss later damage. The broker verifies most of a
// large result while it sends it; see read_late.go. Lookups by time verify the batches that they scan. A segment that
// is shortened or removed under an open log causes a *CorruptionError.
//
// Kafka's indexes have no checksum, so they are compared with the log. For records from before startup, a
// read_committed read compares the transaction index with the markers; see Log.addAborted. If they disagree, the log
// wins, and the index is rebuilt and written in the background. If damage hides a possible marker, the index wins. For
// segments that the running process wrote, a checksum in memory protects that index instead. Such checksums also
// protect the entries that the active segment has dropped from memory. A sealed segment's time index is compared with
// the segment's last batches at its first use.
//
// A transaction whose marker is damaged but still has its header is withheld from readers, unless the index lists it as
// aborted.
//
// Three kinds of damage can escape these checks:
//
//   - A file changes between the check and the moment at which the kernel sends a mapped or sendfile response.
//     oncelog.pread=true closes this window.
//   - In a compacted log, a base offset changes to another value within the gap around its batch, and no index entry
//     names that batch. After a crash, the last batch above the recovery point has no upper limit, unless the journal
//     has it. In a log on its own, that applies to the last batch below that point too.
//   - A time index loses the entry for a greatest timestamp in the middle of its segment. oncelog verify finds this.
//
// # Hanging disks
//
// Calls return when their context ends, while the operation that they started continues in the background. Three kinds
// of appends wait for the disk regardless:
//
//   - The first flush that meets the hang, if syncs took less than 2 ms during the last second. Running every flush on
//     another goroutine would slow a single writer down.
//   - An append that writes its batch to the segment itself or starts a new segment. Later appends to that partition
//     wait for it, but only until their context ends.
//   - An append that must sync and close files, because written segments hold more than five eighths of the process's
//     file descriptors.
