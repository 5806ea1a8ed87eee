package plant

// Bugs in restore points.
const (
	// PointUnsynced: a restore point has records that the store can still lose.
	PointUnsynced Bug = "restore point ahead of the disk"
	// PointTrustsTier: a restore point leaves out segments that are not uploaded yet.
	PointTrustsTier Bug = "restore point without the segments that wait for their upload"
	// PointWithoutAborts: a restore point lacks the indexes of aborted transactions.
	PointWithoutAborts Bug = "restore point without aborted transactions"
	// PointPacksSwept: packs are deleted although an older restore point names them.
	PointPacksSwept Bug = "packs of an older restore point deleted"
	// PointForgotten: tiered segments are deleted although a restore point needs them.
	PointForgotten Bug = "segments of a restore point deleted"
	// RestoredProducersKept: the producers of the original can continue in a restored store.
	RestoredProducersKept Bug = "producers not fenced by a restore"
	// SnapshotUnnoticed: a restore point gets no new token, so an older disk continues its history.
	SnapshotUnnoticed Bug = "restore point expires after a disk snapshot"
	// RepairUnnoticed: a restore point expires although a repair has given up its records.
	RepairUnnoticed Bug = "restore point expires after a repair"
	// MissingUnlisted: restore points expire although a segment was lost since the last comparison with the bucket.
	MissingUnlisted Bug = "restore point expires before its segment is found missing"
	// ReceiptMistaken: the receipt of a restore point that was not published counts for the next one.
	ReceiptMistaken Bug = "receipt of an unpublished restore point trusted"
	// KeptExpires: a restore point that the store or release 0.6.0 has kept expires.
	KeptExpires Bug = "kept restore point expires after an upgrade"
	// OverdueHoldsAll: a restore point that stays beyond its retention holds all later segments.
	OverdueHoldsAll Bug = "kept restore point holds later segments"
	// OverdueHoldsNone: a restore point that stays beyond its retention loses its tiered segments.
	OverdueHoldsNone Bug = "segments of a kept restore point deleted"
	// ShortLogUnnoticed: a restore point without a token expires although a log ended before it.
	ShortLogUnnoticed Bug = "restore point without a token expires after a disk snapshot"
	// PacksAstray: a restore point names packs that went to a wrong bucket.
	PacksAstray Bug = "restore point with packs in a wrong bucket"
)

// Bugs in tiered segments.
const (
	// LaterAbortsOmitted: an uploaded segment lists only the aborted transactions whose marker it has.
	LaterAbortsOmitted Bug = "aborted transaction with its marker in a later segment"
	// ReleasedUnrecorded: local segments are removed although they are not uploaded yet.
	ReleasedUnrecorded Bug = "local segment removed before its upload"
	// HoldIgnored: a store deletes tiered segments that a restored copy still reads.
	HoldIgnored Bug = "segments of a restored copy deleted"
	// BucketUnproved: a running store takes a bucket for its own because it has the segments that were just put there.
	BucketUnproved Bug = "local segment removed for a copy in a wrong bucket"
)

// Tiered has the bugs of this file.
var Tiered = []Bug{
	PointUnsynced, PointTrustsTier, PointWithoutAborts, PointPacksSwept, PointForgotten, RestoredProducersKept,
	LaterAbortsOmitted, ReleasedUnrecorded, HoldIgnored, SnapshotUnnoticed, RepairUnnoticed, PacksAstray, BucketUnproved,
	MissingUnlisted, ReceiptMistaken, KeptExpires, OverdueHoldsAll, OverdueHoldsNone, ShortLogUnnoticed,
}
