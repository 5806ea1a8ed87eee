package catalog

// This file explains why a crash, an I/O error or a full disk leaves a store that keeps its guarantees. The package
// comment has the order of the steps in opening, closing and changing topics. docs/internals/crash-recovery.md has the
// assumptions and the rules of appends, and log/doc_recovery.go has the rules for each log.
//
// # Startup
//
// Open first reads everything without changing a byte. It ignores a clean-shutdown marker if the manifest says that the
// journal or oncelog.tail is in use, because another program must have written that marker.
//
// Recovery then removes the marker; see startup.recover. It records the refused partitions and new leader epochs while
// their evidence still exists. It rewrites the journal's runs that are not proven, because they may be complete only in
// the page cache. The journal and oncelog.tail keep their content until all logs are recovered or rescued, so a crash
// during startup leads to the same recovery again.
//
// A read-only store stops after reading, and shows what recovery would produce. If another process is writing, it
// rereads until it has a consistent state.
//
// These findings make oncelog.Open fail:
//
//	ErrJournalMissing, ErrTailMissing  The journal or oncelog.tail is missing, although the manifest says that
//	                                   it is in use.
//	ErrJournalDamaged                  A synced part of the journal is damaged.
//	*TailError                         A slot does not match what was published in it, without a reboot.
//	ErrCorrupt                         oncelog.refused is damaged, except on a cluster node. Or the log starts
//	                                   contradict their checksum, and cannot be corrected.
//	ErrManifest                        The manifest is damaged, or is an old copy with other cleanup policies.
//	ErrNewerFormat                     A file has a newer format.
//	*storage.ForeignWriterError            Another program wrote a different batch where a piece belongs.
//
// The last error occurs if Kafka ran on the directory after oncelog crashed. Options.AcceptForeign keeps the other
// program's batches. Pieces of oncelog.tail from before a reboot give way automatically, because they may be older than
// the segment.
//
// # Startup with many partitions
//
// With many partitions, oncelog syncs them with one syncfs call where that reports its errors, as on ext4, XFS and
// btrfs from Linux 5.8 on. The cost is that the call also waits for other programs' writes.
//
// The remaining cost is the kernel's time per file. New partitions therefore share one partition.metadata through hard
// links, and get their empty index files only at the first checkpoint or shutdown. Further shortcuts would not be safe:
//
//   - Creating the first segment lazily would lose empty partitions if the manifest were lost.
//   - Writing the topic id later could leave a partition without one, which Kafka sets aside.
//   - Loading partitions on first use would hide damage and ongoing transactions when Open returns.
//
// # Refused partitions
//
// A partition that startup refuses gets the same verdict and shows the same records until its files change. Startup
// must give up some of the evidence for that verdict, such as the clean-shutdown marker and the journal; see
// datadir.Stop. It therefore first makes the evidence durable in oncelog.refused, and the partition's pieces in the
// rescue file. If that is impossible even with the reserve, Open fails.
//
// This applies to every partition that is not recovered, even if it is only missing or unreadable. Startup, Reopen,
// verify and repair all judge it by that entry, and a backup gets both files. Slots of oncelog.tail from before a
// reboot are not kept. The recovery point shows a wrong base offset before them just as well. A wrong leader epoch that
// only such a slot has contradicted is left to the readers from the second startup on, and so is a lost first segment
// that only such a slot has shown.
//
// Recovery does not sync a refused partition, so with os durability a power loss can still take the records above its
// recovery point. With fsync durability, the rescue file has those records, or else loader.keepShown makes them durable.
//
// The reverse does not hold: a partition that was accepted can be refused later, because a startup after a crash reads
// more of its log.
//
// # Checkpoints
//
// Recording the points rewrites files that list all partitions, so a store has one clock for its checkpoints. Once in
// each CheckpointInterval, all partitions that were written get a checkpoint, and share one rewrite. A partition gets
// an earlier one after CheckpointBytes. On a cluster node, the checkpoint that records the applied index takes the
// place of that round.
//
// When one half of the journal is full, the flusher continues in the other. The full half is freed only after all its
// partitions have a checkpoint, or their data is in the rescue file. After a crash before then, the half is replayed
// again, which is harmless. Afterwards, its old runs no longer fit the sequence and the checksum chain.
//
// # Changes to topics
//
// Each change to topics is one new manifest. If that cannot be made durable, the old one is restored and the change
// fails. Catalog.commit lists what a crash can leave if restoring fails too.
//
// Recovery goes by the durability mode in the manifest. Changing a topic's mode therefore blocks its appends, and
// writes all its data to the segments first. The manifest also records the store's mode while the journal or
// oncelog.tail is in use, so the store can be reopened with another mode.
//
// # Shutdown
//
// The manifest gives up the journal and oncelog.tail only after Close has written every partition completely. The
// clean-shutdown marker comes last, and only if nothing is left to recover; see shutdown.run.
//
// # Erasure
//
// The three tasks of the eraser remove deleted records from all files. A store that removes nothing never erases, and
// appends pay nothing for it. A failure is reported as EventMaintenanceFailed, and retried. None of the tasks affects
// recovery:
//
//   - The journal is overwritten only after its partitions have a checkpoint and both halves are free, and only outside
//     valid runs. The slots of oncelog.tail are written back before they are cleared. After a crash, the whole journal
//     is overwritten once.
//   - A segment that contains the log start is replaced through the same swap as in compaction.
//   - The copies of interrupted appends are no part of a log.
//
// # Reused offsets
//
// When a log loses its end, it starts a new leader epoch there, so that consumers notice.
//
//	Event                                                       Partitions that start an epoch
//	A power loss, or any crash on a system without a boot id    All os partitions
//	Recovery, Reopen or a repair removes records other than     That partition
//	interrupted appends, or finds a log shorter than recorded.
//	The journal or oncelog.tail is damaged or set aside.        All partitions
//	A backup is opened, or oncelog.epochs is damaged.           All partitions
//
// The new epoch is one above the last, even if all records of that epoch were lost, because oncelog.epochs records each
// epoch before any client sees it.
//
// A backup cannot know the epochs that came after it. It therefore uses the number of seconds since the start of 2026
// if that is higher. Topics that Kafka created rise only by one, because Kafka continues with its own count.
//
// Standalone logs, replicated logs and read-only stores never start an epoch themselves.
//
// Nothing in a directory shows that it was restored from a plain copy, or from a volume snapshot with fsync durability.
// Only a store with a bucket detects that, and only if the bucket has a newer restore point.
//
// # I/O errors
//
// A failed write or sync is never retried. Logs, the journal, oncelog.tail and the Raft log open their files through
// vfs.Guard, which fails every later sync of such a file. A recovery assumes that any sync before it has failed, so it
// first discards the errors that the kernel has kept from that time; see vfs.TakeOldError.
//
//   - If a write or sync of a segment fails, or a step of sealing, a checkpoint, a truncation or a swap, appends to
//     that partition stop. Reopen recovers the partition. Lost os records count as a power loss.
//   - If a write or sync of the journal fails, or a checkpoint that must free it, all fsync appends stop, and so does
//     Reopen. The store must be closed and opened again.
//   - If a sync of oncelog.tail before a truncation fails, appends to that partition stop, and so do all os
//     truncations. Reopen restores appends. Truncations need a restart.
//
// Waiting appends get ErrLatched and ErrOutcomeUnknown, and later appends get only ErrLatched. Reads continue below the
// high watermark, until other partitions need the write buffer that holds the newest records.
//
// A failed journal is final, because its last runs may be in the page cache only. The next startup or repair writes
// these runs again before it uses them. Reopen and the rescue file take only synced runs from a working journal too.
//
// A failed partition's queued appends still go into the journal, because other partitions may have later appends.
// Before that half of the journal is freed, they are copied to oncelog.rescue, which startup and Reopen read. If that
// file is damaged, only the partitions listed in its header are affected. If the header is lost too, every partition
// whose journal data does not continue at its recovery point needs a repair.
//
// # Full disk
//
// Blocks are allocated before an append is stored anywhere, so a full disk returns ErrNoSpace before the log changes.
// Three provisions keep deletion, transactions and recovery working:
//
//   - No checkpoint, stop, start or deletion needs space for derived files, such as indexes and producer snapshots; see
//     log/derived.go.
//   - oncelog.reserve holds space for the manifest, checkpoints and transaction records. It has up to 4 MiB, and more
//     from about 6,000 partitions on. The records of a group's members, a transactional id's new producer and a new
//     journal release only its first half, because deleting a topic needs the second.
//   - Each segment keeps 4 KiB, of which decisions may use half and markers all.
//
// Recovery first writes the pieces and makes the cuts of all logs, which frees the space that was allocated in advance.
// Startup fails only if the files at the root find no space even after the logs have removed their derived files. Its
// error then says how much to free.
//
// On file systems that copy on write, such as btrfs, even overwriting an allocated block can fail:
//
//   - An append to a segment returns ErrNoSpace.
//   - Writing the buffer back, or freeing half of the journal, is retried.
//   - If a store into oncelog.tail fails, the append goes to its segment instead.
//   - If a run of the journal finds no space, callers get ErrOutcomeUnknown and ErrNoSpace. The run is rewritten in
//     place when there is space.
//
// On btrfs, the reserve also includes the journal's size, because recovery copies its content. Recovery can need up to
// 16 MiB more per partition, and the file system's metadata can be full too. Open then fails without losing anything.
//
// # After a shortage
//
// No partition stays unavailable because file descriptors or space were short. A new topic or partition whose log
// cannot be created is taken back, if necessary as a change in doubt, so the call can simply be repeated. If a shortage
// interrupts a truncation, a roll, a change of durability or Reopen, the store tries to reopen the partition every
// second, or in Store.Work with Options.Manual. It does the same once a path that led elsewhere is back; see pathWatch.
//
// A sync that fails for lack of space, as on a thin volume, is an I/O error and needs Reopen or a restart. The guard
// marks every failed sync with a type, so that vfs.IsShortage never accepts one. Only the sync of a temporary file,
// which is written anew next time, counts as a shortage.
