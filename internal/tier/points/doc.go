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
// docs/internals/file-formats.md describes the objects.
package points
