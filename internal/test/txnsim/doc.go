// Package txnsim tests transactions against a simple model of their guarantees. In random
// histories, clients initialise transactional ids, add partitions, send, commit offsets, commit
// and abort, with both versions of transactions. Requests are repeated or arrive late,
// transactions time out, ids expire, and operators abort transactions. The process or the power
// fails at any operation of the file system, also during recovery.
//
// # How a history runs
//
// Everything happens on one goroutine and with one random source, so a seed reproduces a
// history exactly. The store runs without background goroutines (oncelog.Options.Manual), with
// its coordinator and its groups, and is used through the public API. At a sync of the file
// system another client may act, so something happens between any two stages of an end that
// wait for the device.
//
// The store, each topic, and single appends and ends are at either level, with a commit journal
// and without. Levels change while the store runs and between two openings. Single partitions,
// those of the state topics too, are synced at times of their own.
//
// A history consists of lives. A life opens the store, checks everything, works, and ends:
// cleanly, or because an operation of the file system and all after it fail. Some clients
// survive the death of the store, as those of a broker do, and continue with what was
// acknowledged as durable; others start again. The last life ends cleanly, and no transaction
// may be left. In one history of five, a life may also end with a commit in which the journal
// fails, after which the program deletes a topic and tries to reopen partitions. In another one of
// five, the sync of one log fails in some commits and loses its records, and the program reopens that log.
//
// # What is checked
//
// Each record names its transaction and its position in it. After every opening, and often in
// between:
//
//   - of a transaction either all accepted records are visible at ReadCommitted, in all
//     partitions and once each, or none is; its offset is committed with them or not at all.
//     Only a commit at level os, in a store that is all at that level, may lose any part in a
//     power loss before an opening has synced it; what is left of it stays;
//   - nothing is visible of a transaction whose commit was not requested, also read-only;
//   - an opening leaves no transaction that the coordinator does not know;
//   - no identity is given out twice;
//   - the outcome agrees with every answer that a client got, and never changes once it was
//     visible;
//   - the last stable offset is not above the first record of an ongoing transaction, and at
//     the end of a history it is the log end;
//   - a reader returns what the markers in the log say;
//   - where the cleaner runs, it leaves what Kafka's rules allow (package cleanmodel);
//   - a late request changes nothing: none of its batches is appended, and an end is answered
//     only if its transaction ended that way;
//   - no client is refused without a reason, so the first new producer of an id commits;
//   - the state of the coordinator and the groups is the same after a clean stop, also without
//     indexes and snapshots.
//
// # Two-phase commit
//
// A quarter of the histories also have services, which use a Producer with TwoPhase and the model of
// a SQL database. An instance of a service makes one call at a time, and continues as a zombie when
// a newer one starts. SQL commits are rolled back, or lose their answer and arrive later. While a
// transaction is prepared the disk fills up, retention and the cleaner run, the state topics are
// trimmed, time passes, an operator forces the outcome, and a backup is made that a later life
// restores. Half of these histories have a bucket that fails now and then, a tiered topic, and a restore
// point as their backup. They all also check:
//
//   - the log commits exactly the prepared transactions that the database has committed;
//   - a prepared transaction stays until its end is requested, and the newest instance can always end it;
//   - a transaction that was never prepared times out;
//   - no prepared id is given out twice;
//   - zombies and mistakes are refused and change nothing, such as an id from only one restored side.
//
// # What is left out
//
// Disks have no other failures than crashes, a lack of space and those failed syncs. Topics with
// transactions are not deleted. Groups have no members. Epochs are not used up.
//
// # How the model is tested
//
// TestPlanted shows that the seeded bugs of internal/test/bugs are found.
package txnsim
