// Package tier has what a store knows about its bucket: the names of objects, the claims that say
// which stores use a prefix, and the table of uploaded segments.
//
// The store says what is in the bucket, and the bucket never does. The state topic __oncelog_tier has
// a record for each segment, and Table follows that topic. Package manager writes it.
//
// A family is a store and all its copies. A history is one writer of a family: a single store or a
// whole cluster. These are the objects below a prefix:
//
//	claims/FAMILY-HISTORY-TOKEN-PROGRESS                    see Claim
//	HISTORY/segments/TOPIC/PARTITION/BASE-NEXT-RANDOM.log   see package object; also .index
//	HISTORY/points/, HISTORY/packs/                         see package points
//
// One more object, oncelog-probe, exists only during the first startup. A store touches no other names. Ids, tokens and
// the random part of a segment's name have 16 hexadecimal digits. A segment has every offset from BASE up to NEXT,
// which have 20 decimal digits. record.go describes the records of the state topic.
//
// A history writes only below its own name. It deletes only there, and below the names of its ancestors that have no
// claim. An orphan is an object that no store refers to, such as one from an interrupted upload. A history never
// deletes a segment that another claim holds.
//
// # How a store gets a history of its own
//
//   - A prefix with the claims of an unrelated store is refused. If two new stores claim it at the same
//     moment, both work, each in its own history.
//   - A restore gives the copy a new history, and puts its claim before it downloads the records. The claim also
//     holds the restore point until the download ends, or until it has not been renewed for a day.
//     Without write access, the store puts the claim when it can.
//   - A backup has a new history, and puts its claim when it is first started. Until then the original
//     may delete the segments that it refers to.
//   - A copied directory or a detached node forks, which means that it begins a new history. The inode
//     of its state topic's directory differs from the recorded one.
//   - A disk snapshot and a copy of a whole cluster differ from the original by the token in the claim's name.
//     The store that finds an unknown token forks. It looks every minute, and before every deletion. A snapshot
//     with the newest token that runs while the original is stopped looks like a restart, and the delay of
//     deletions is the only protection of the original then.
//   - A store forks after a repair has given up records, and if files of its newest restore point are gone.
//
// A store thus deletes only in a history whose newest token it knows. Every restore point gets a new token once its
// cut is durable, so a disk that knows the token has all of the point. No store expires the points of a history
// that it has left.
//
// A deposed leader cannot record its uploads, which become orphans, and it confirms its lead between
// listing and deleting. A history that has restore points counts as a store even without a claim, as in a
// mirror. Its holds are unknown, so its copies delete none of the segments that they have inherited.
//
// A restore's hold of its point lapses, because an abandoned restore must not keep removed records for ever, and a
// restore that loses the hold only has to start again. Its hold of segments never lapses, because its directory may be
// complete.
//
// # Limits
//
// The cache of package fetcher is in addition to the broker's request memory. When it is full, cached records are
// dropped, and reads wait. A read that exceeds its timeout gets KAFKA_STORAGE_ERROR, which clients retry, and a
// ListOffsets that waits too long for the bucket gets REQUEST_TIMED_OUT. Package manager limits the concurrent uploads
// (uploadsMax) and the segments that are read back at once (checksMax), and further segments wait. Each of the latter
// takes a sixteenth of the cache's size, at most 8 MiB, and at least one batch. Package s3bucket limits the length of a
// prefix, and fails a request that makes no progress, which is then repeated.
//
// # Why segments move to the bucket
//
// Old segments go to object storage as immutable objects, as in Kafka's KIP-405. A log that lives in the bucket was
// rejected, because it would put the bucket's latency into every commit.
//
// The state topic is replicated, copied and pruned like the other state topics, so the cluster needs no new kind of
// entry. No segment or pack is overwritten, so the store needs no conditional writes, which some servers get wrong or
// make slow.
//
// The leader decides on local retention for all nodes. Turning tiering off and replacing a damaged object both need to
// know which records the nodes still have.
//
// A topic is never both compacted and tiered, even at different times, so every gap in an object is damage.
//
// An upload compares the bytes that it sends with the index, and the server checks their MD5. Reading every upload back
// at once would double its traffic, even for a segment that stays on the disk. The leader therefore reads a whole
// segment back only when the object is about to become the only copy.
//
// # A copy is given up only against proof
//
// Uploaded offsets are final, and only a recorded decision retires a segment or removes a topic. Local state can be
// lost or replaced, so its absence proves nothing.
//
// A log that contradicts its uploads, or ends before them, is therefore refused, and a cluster node copies it from
// another node. Continuing at the uploaded end would give up local files and producer state, which is a decision for a
// repair. Turning tiering off likewise waits at a hole in the local log, because moving the log start past the hole
// would delete the intact records before it.
//
// The same rule applies to objects without a record (manager/orphans.go), to a bucket that may be the wrong one
// (manager/proof.go), and to segments that a restore point needs (points/needs.go).
//
// # Why each copy has its own history
//
// A random name for each upload prevents overwriting, but not deleting. A restored store, a backup and a copied
// directory have the same records as the original. Each would take the other's new objects for orphans, and would
// delete the shared ones by its own retention. A store therefore writes below a random history id, and its claim in the
// bucket lists what it needs from other histories.
//
// A needless new history costs only space, so every doubt about a copy leads to one. No store can know that another one
// is dead, so a history stays until an operator deletes it. Leases were rejected, because a store that is down for
// longer than its lease would lose its history. A heartbeat would cost an idle store requests, and a running store
// without access to the bucket could not send it either. So only a clean stop shows in the bucket, and a restore
// chooses among stores only if that loses no record.
//
// Restore points expire by tokens. Deciding by the contents of the logs was rejected, because compaction, deletions and
// losses all shrink a log. The cost is a claim for each point, and that a new history uploads the whole store again and
// stays until an operator deletes the old one.
//
// Tokens do not show every loss. Files can vanish from a disk that knows the token, and some points have no token, such
// as the last one of a leader. A store therefore also compares its logs with its newest point once. points/behind.go
// lists the losses that the comparison can miss.
package tier
