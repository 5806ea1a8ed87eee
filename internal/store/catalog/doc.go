// Package catalog manages an open data directory: its topics and partitions, and the open log of
// each partition. Package datadir reads the files at its root, and has their formats.
//
// # Layout
//
// Catalog has the manifest and the methods that other packages call. It embeds a registry, which has the
// topics and partitions in memory. These parts get only the pieces that they use, or a small interface:
//
//	compaction      compact.go        chooses the partitions that the cleaner compacts
//	eraser          erase.go          erases removed records from all files
//	deferredSyncs   behind.go         the syncs that recovery has left for later
//	Cut             cut.go            the store at one instant, for a restore point
//	backupDir       backup_dir.go     the directory that a backup writes
//	reserve         reserve.go        the space that is kept for a full disk
//	leaderEpochs    epochs.go         the table of leader epochs
//	clockFile       clock.go          ClockFile
//	bootFile        boot.go           BootFile
//
// The following types are the catalog's own life cycle. They hold the whole Catalog, because they set its
// fields, work under changeMu, or drive its other parts:
//
//	startup         startup*.go       one call of Open: it reads, checks and recovers the directory
//	loader          loader.go         loads one log; every log gets its options here
//	growth          grow.go           one change that creates partitions
//	backup          backup.go         one call of Snapshot
//	shutdown        close.go          the first call of Close
//	maintenance     maintain.go       timed checkpoints and the expiry of producers
//	pathWatch       path_watch.go     fails the store while a mount hides its directory
//	backing         backing.go        the journal and the mapped file
//	journalSpace    journal.go        frees the journal, and writes the rescue file
//	Member          member.go         the role of a cluster node, and its commits
//	applier         member_apply.go   applies committed entries, and tracks their index
//	Source, Healer  member_*.go       copy and repair partitions between nodes
//
// New background work belongs to the first kind. In another package it defines the interface that it needs,
// as the cleaner and the manager of tiered storage do. newCatalog creates a part, and declareTasks in tasks.go
// lists its task.
//
// # Opening
//
//	lock .lock                                   keeps other processes from writing
//	read manifest, checkpoints and every log     changes nothing: after an error the directory is as before
//	remove the clean mark, sync the directory    a crash from here on is not taken for a clean stop
//	recover every log                            in parallel
//	write the checkpoints of all partitions      and the manifest, if topics were found
//	release the journal and the write buffer     their contents are in the segments now
//	finish deletions                             those that fail are reported and tried again later
//	accept appends
//
// Some errors concern one partition: damage below its recovery point, a message format before
// record batches, a missing directory, a bad sector, a missing permission. Partition returns
// them, and the other partitions work. After any other error Open fails.
//
// Opened read-only, the package writes nothing and takes no lock: another process may use the
// directory, may have crashed in it, or may be Kafka. Files that another process moves meanwhile
// are looked up again.
//
// # Closing
//
// The logs are closed in parallel, the checkpoints written and the directory synced. The clean
// mark comes last, and only if every partition is undamaged, as in Kafka.
//
// # Topics
//
// A topic is created in this order: directories with partition.metadata, synced; the manifest;
// the logs. A directory that is not in the manifest belongs to a topic of Kafka if it has a
// segment; otherwise an interrupted creation left it, and it has no records.
//
// A topic is deleted in this order: the manifest, which records the deletion; the logs are
// abandoned; the directories get the name that Kafka gives to pending deletions; the checkpoint
// entries and the directories are removed; the manifest forgets the deletion. Open continues the
// deletions that the manifest records. So no deletion is left half done, a new topic of the same
// name starts empty, and pending deletions of Kafka are not touched.
//
// A manifest that was renamed but may not be on the device, and that cannot be replaced by the
// old one either, leaves its change in doubt. It is written again by the next maintenance, before
// any other change, and in Close. A deletion in doubt is completed, because a crash could
// otherwise remove records that were acknowledged later; until it is resolved, its logs keep
// their write buffer and the journal keeps its entries. Other changes in doubt are undone.
//
// # In a cluster
//
// See Member. The files member*.go have what differs, and change.go where a change is committed.
//
// # Concurrency
//
// All methods are safe for concurrent use. These locks may be held during I/O, and are taken in this order:
//
//	changeMu            the directory's structure: one change of topics, reopening or closing at a time
//	Member.startsMu     log starts that are proposed and not yet applied, against checkpoints, copies and closing
//	journalSpace.mu     freeing half of the journal, and the rescue file
//	the locks of a log  see package log
//	Member.proposeMu    the order of Raft entries; held while an entry is encoded, but not while it is committed
//
// A follower's appliedStarts.sweepMu is held while it removes segments, and comes before the locks of a log. The lock
// of wal.Manager comes after changeMu, and is never held together with the lock of a log. registry.mu guards maps, and
// with it held only the checkpoints are called, whose lock is a leaf. A task never waits for changeMu, because Close
// waits for the tasks with that lock held.
//
// Each task in tasks.go has a goroutine, and one more makes the checkpoints that free half of the journal. The
// workers of package log do the other background work. Close waits for all of them until its context ends. Temporary
// goroutines recover, checkpoint, shorten, erase, compact and close partitions in parallel.
//
// doc_recovery.go explains why a crash, an I/O error or a full disk leaves a directory that keeps the guarantees. The
// reasons for the design of backups are in backup.go, and those for the pace of checkpoints in checkpoint.go.
package catalog
