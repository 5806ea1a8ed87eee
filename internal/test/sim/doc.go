// Package sim is a crash model: it runs the engine against a simple model of its guarantees.
// Random histories have appends, markers, rolls, checkpoints, retention, truncation and changes
// of topics. The process or the power fails at any file operation, syncs fail and lose pages,
// writes are torn, and the disk is full.
//
// # How a history runs
//
// Everything happens on one goroutine and with one random source, so a seed reproduces a
// history exactly. Where the engine works concurrently, for example appends during a flush, a
// hook in the file system runs another operation: at a sync the engine holds no lock that an
// append needs. The tested system is the catalog of a Store with several topics and partitions
// at both levels, without background goroutines (catalog.Options.Manual). In some histories it
// is logs without a store, whose points either they or the test keep. A smaller test runs the whole
// Store with its goroutines, which no seed can reproduce.
//
// In two of five histories even a tiny portion of a journal run is written once, into its segment, and
// the file system has direct I/O. The flag -share.bytes=1 does that in all histories. In two
// of seven, several runs are written before the first of them is synced, and -overlap does that in all.
// In three of eleven, the window of the journal is so small that ordinary appends wait for it.
//
// A history consists of lives. A life opens the store, checks everything, works, and ends:
// cleanly, or because operation k of the file system and all after it fail. The next life finds
// the file system as the end of the process leaves it, with everything that was written, or as
// a power loss does, with any subset of the pages and directory changes that were not synced.
// The last life ends cleanly. Its last stable offset, high watermark and log end must then be
// equal.
//
// # What is checked
//
// The model knows which batches a log has, in order, and up to which offset they must survive
// which kind of crash: because they were acknowledged at a level, because a reader could have
// seen them, or because the log reported them as durable. After every opening, and often in
// between:
//
//   - the log equals the model up to some batch, byte by byte, and that batch is not below
//     what had to survive the crash;
//   - that holds too while an opening after a kill syncs behind, whether a sync fails there or has
//     failed before the kill. A second fault between the eviction of that sync's pages and their
//     next write counts as a power loss;
//   - what was truncated, deleted, cut or lost never comes back;
//   - the log start is where it was set, the frontiers match their definitions, and the high
//     watermark never moves back within a life;
//   - producers, transactions, aborted transactions, leader epochs and lookups by time are
//     those that a replay of the whole log gives; while the log begins at offset 0, so are
//     those of the same files without indexes and snapshots;
//   - if offsets that a reader could have seen are given out again, and in a copy, a leader
//     epoch begins that is above all that the store began before;
//   - a retry of a batch that survived is a duplicate with the original offsets, and a retry
//     of a lost one is accepted;
//   - at level fsync, with a journal, no batch survives without everything that was published
//     before it began, in all partitions;
//   - after the journal has failed, no partition can be reopened, even after topics were deleted;
//   - if another program worked in the directory after a crash (it cuts invalid bytes off a
//     log's end, and may append), this is detected where it overwrote durable records, and
//     nothing is changed; otherwise none of the store's records is missing;
//   - a different clock at the start makes no producer expire and no record old;
//   - a clean close leaves no file of unfinished work, and log.Verify finds no damage;
//   - a copy of the store that is made during appends has the state that readers saw at a
//     single moment, over all partitions. Later crashes and changes of the original do not
//     affect it. A failed copy leaves nothing;
//   - in a quarter of the histories with a store the cleaner runs, beside other operations, failures
//     and crashes. Then the log is one that Kafka's rules allow (package cleanmodel), a whole pass
//     leaves nothing that they remove, and a missing segment is still damage.
//
// Another test runs a script of all writing operations with the n-th file operation failing,
// for n = 0, 1, 2 … until the script completes without a failure.
//
// A third test fills the disk of a Store with many partitions, and then stops and starts it in every way.
//
// # What is left out
//
// The other program works on one log at level fsync, does not change recovery points and
// removes no whole segments. Producers never expire, and an opening may forget the batches of a
// producer before its last one. A directory sync that fails leaves its changes unsynced but
// does not lose them: a directory entry cannot be written again the way a page can. For
// transactions that began below the log start, an index may have less than the original
// beginning, which no reader can notice. Files have no other damage than crashes cause. Memory
// ordering is left to the race detector.
//
// # How the model is tested
//
// TestPlanted shows that the seeded bugs of internal/test/bugs are found.
package sim
