// Package tiersim tests tiered storage and restore points against a simple model. A seed reproduces
// a history.
//
// # How a history runs
//
// Clients write to tiered, compacted and ordinary topics, in transactions and outside of them. An
// operator deletes records and topics, changes settings, and lets hours pass. In between, the store
// does a round of its work with the bucket. During a round, requests fail, lose their response or
// change their bytes, listings have short pages, clients continue between two requests, and the
// process or the power fails at any request or operation of the disk.
//
// The operator also restores points. A restored store continues beside its original, or replaces it
// after a loss of the disk, and the lost store is then sometimes deleted from the bucket.
//
// While a store runs, an empty bucket or an old copy takes the place of its own, from any request on,
// for a few requests or for some rounds. Its disk is also set back to a snapshot.
//
// At the end of a history, emergencies branch from copies of a disk and the bucket. In random order,
// tiered partitions and the table of segments are damaged, lost or replaced with a backup, repairs run
// or are killed, and the store serves for days. Repairs and starts may get no bucket, an empty one, that
// of another store or an old copy. A last repair with the right bucket and a restore end the emergency.
//
// In one more emergency, the files at the root of the data directory are damaged, removed or replaced with
// older ones, and a segment is lost. Repairs run with and without the bucket, and then tiering is turned off.
// If the manifest is gone and an old file has the log start of a deleted topic, the operator corrects that entry.
//
// In a last one, either the store runs and restarts while its bucket lacks a segment and may refuse to list
// the segments, or its disk is set back to a snapshot with the token of a point whose put has failed.
//
// Stories follow, each about one restore point of this release or an earlier one. The store loses some of it or
// nothing, removes what could show that, and meets trouble with the bucket. TestStories runs all combinations.
//
// # What is checked
//
//   - every store shows exactly the records of its model at both isolation levels, and finds them by
//     time, whether they are local or in the bucket, and whatever the other stores do;
//   - a log start moves only as far as DeleteRecords or the retention by size allows;
//   - appends and commits succeed while the bucket fails;
//   - a round without faults succeeds, and leaves a point with all that the store has;
//   - every point that the bucket lists can be restored. The result has the records, outcomes,
//     offsets, topics and properties of the model at one instant of that point's round;
//   - a point has no record that a power loss then takes from the original;
//   - a restored store refuses the transactional producers of the original, and gives out none of
//     their ids;
//   - an interrupted restore leaves nothing that can be opened, or the whole store;
//   - verify and repair call no crash image damaged, and opening an image again gives the same verdict
//     and the same records, also after damage;
//   - a record that is intact in a segment or in the bucket stays so, unless a user or retention deletes
//     it. A reader gets it or an error, and its offset is not used again. A power loss during a repair
//     may take only records with os durability that were not flushed before the repair;
//   - a restore point counts as a copy: it stays while it has a record that the store has lost;
//   - a point that stays beyond its retention holds its own tiered segments, and no later ones, unless it is damaged;
//   - after a crash or an upgrade, no store takes a new id or keeps a point;
//   - a wrong bucket shows in the metrics, and costs neither records nor points;
//   - after the last repair every such record is read, found by time and restored, and uploaded
//     transactions have their outcomes. Only if the store has run without its table, and the disk has
//     then lost the end of the log, may a repair report an inherited record there as lost. Its object stays;
//   - verify and repair call no directory sound whose segments lack records that the bucket has, and a
//     repair names the restore point with the offsets that it gives up;
//   - a store without its manifest creates state topics, and the partition of a deleted topic is refused;
//   - in the end an idle store uploads nothing, and the bucket has only objects that are needed.
//
// Prepared transactions are restored in package txnsim, and clusters use a bucket in package
// clustersim.
//
// # How the model is tested
//
// TestPlanted shows that the seeded bugs of internal/test/bugs are found.
package tiersim
