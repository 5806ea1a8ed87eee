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
// A history writes only below its own name. It deletes only there, and below the names of its
// ancestors that have no claim. It never deletes a segment that another claim holds.
// docs/internals/decisions/tiering.md gives the reasons.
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
package tier
