package plant

// Bugs in what a repair leaves, and in how the store continues with it.
const (
	// HoleSound: verify and repair overlook empty batches at offsets whose records are in the bucket.
	HoleSound Bug = "hole that only the bucket fills called sound"
	// HoleForgotten: turning tiering off deletes the segments that fill such a hole.
	HoleForgotten Bug = "segments of a hole deleted with tiering"
	// PointUnnamed: a repair does not name the restore point that has the offsets which it gives up.
	PointUnnamed Bug = "restore point with lost offsets not named"
	// StartUnlisted: without the checkpoint of log starts, a repair asks for the objects of deleted records.
	StartUnlisted Bug = "deleted records missed by a repair"
	// DeletedTopicServed: another topic id means that Kafka has created the topic again, wherever it is found.
	DeletedTopicServed Bug = "partition of a deleted topic served"
	// RebuiltIsKafkas: a store whose manifest was rebuilt counts as a Kafka node.
	RebuiltIsKafkas Bug = "rebuilt manifest taken for Kafka's directory"
)

// Repairing has the bugs of this file.
var Repairing = []Bug{HoleSound, HoleForgotten, PointUnnamed, StartUnlisted, DeletedTopicServed, RebuiltIsKafkas}
