// Package points writes the restore points of a store to its bucket, and rebuilds a store from one.
//
// A point is the cut of a snapshot: all partitions as readers saw them at one instant. It has the
// local segments of each partition byte for byte, except those that tiered storage had uploaded
// by then. Their records are in the state topic, which is a partition like the others.
//
// The bytes are in packs, and one more object describes the point. That object is written last, so
// a point is complete or does not exist. A segment is a list of runs of batches, and a later point
// names the same runs again. Three rules keep the number of objects and runs in proportion to the
// size of the store: small runs are merged, packs that are mostly unused are emptied, and old
// points are thinned out. The first two upload local bytes again, and never read the bucket.
//
// A point writes only its token into the store, and a Writer starts from what the bucket has. So a
// new leader continues with the runs of the old one, after comparing them with its own segments.
//
// # Why a point is a cut of the whole store
//
// Segments end at different times in different partitions, so the uploaded segments alone would tear transactions. A
// restore point takes the cut of a backup, and uploads what no segment in the bucket has. Its own token does not count
// as a change, so an idle store stays idle. The new bytes of all partitions share packs, because one object for each
// partition and minute would be unbounded.
//
// Retention does not wait for a point or a backup, which keeps open the removed segments that it has not read yet.
// Keeping them in the log would also keep every later segment, and a slow bucket would fill the disk. A leader writes
// its last point after its term, so that a slow bucket delays no election.
//
// A restore skips producer ids by the time since the cut. A fixed number is not enough, because two restores of one
// point would collide, and a later epoch of a known producer would become valid again.
//
// # Format
//
// A restore point consists of one description and of the packs that it names, below the history of its store:
//
//	HISTORY/points/SEQUENCE-TIME-STATE-RANDOM    the description, written last
//	HISTORY/packs/TIME-NUMBER-RANDOM             bytes without a header, usually up to 16 MiB
//
// SEQUENCE has 12 digits, and is above that of all points that the writer could list. Points are ordered by it and then
// by TIME, the time of the cut in ms since 1970. STATE is the end of __oncelog_tier in the point. RANDOM is the upper
// half of the point's token, if it has one. The id that commands show is SEQUENCE-RANDOM, without leading zeros in the
// sequence.
//
// The description is JSON in gzip, whose checksum covers it. An extent has the fields pack, pos, size and sum, which is
// the xxHash64 of these bytes. Fields with the value 0 may be missing.
//
//	Field                           Meaning
//	version                         1. Newer versions are refused.
//	name                            The name of this object.
//	began                           The time of the first point of this history.
//	follows                         The objects of the last points of earlier histories, whose topics and records
//	                                this history had when it began.
//	keeps                           The objects of earlier points of this history that do not expire, because the
//	                                store may have lost some of their records.
//	receipt                         True if release 0.6.0 has written oncelog.point for this point.
//	removed                         The time since which unused parts of packs may have removed records.
//	manifest, meta                  The text of oncelog.manifest for a copy, and Kafka's meta.properties in base64
//	                                if there is one.
//	spans                           The periods in which the store was running, as in oncelog.clock.
//	packs                           The size of each pack by name.
//	partitions[]                    topic, index, the log start and end, the first uncompacted offset cleaned, the
//	                                offset rewritten of oncelog.compacted, the last epoch of oncelog.epochs, and
//	                                tiered_bytes.
//	partitions[].epochs, snapshot   The extents of leader-epoch-checkpoint, and of the producer snapshot at the
//	                                offset snapshot_at.
//	partitions[].segments[]         base, the extents index, timeindex and txnindex, and runs. The last segment has
//	                                no index and no timeindex.
//	partitions[].segments[].runs[]  The extents that make up the .log file, in order. Each has whole batches for the
//	                                offsets from from to before next. last_size is the size of its last batch, and
//	                                last_sum the xxHash64 of that batch's header.
//
// The offsets from start to the first segment are in the tiered segments that the point's own __oncelog_tier names.
package points
