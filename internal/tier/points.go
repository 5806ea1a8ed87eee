package tier

import (
	"context"
	"errors"

	"github.com/oncelog/oncelog/log/bucket"
	"github.com/oncelog/oncelog/log/storage"
)

// The errors of Points.Compare.
var (
	ErrBehind      = errors.New("the store is behind its bucket")
	ErrNotCompared = errors.New("the store cannot be compared with its newest restore point")
)

// Points writes the restore points of a store. Package manager calls it, and only on the leader.
type Points interface {
	// Compare returns ErrBehind if the newest point of the owner's history has topics or records that the store has
	// lost, and ErrNotCompared if a damaged partition hides that. Write fails after the latter, until Compare succeeds.
	Compare(ctx context.Context, b bucket.Bucket, owner Owner) error
	// Topics returns the topics of the newest point. Compare needs the records of their deletions.
	Topics(ctx context.Context, s Session) (map[storage.TopicID]bool, error)
	// Write writes a restore point if the store has changed. If the history differs from that of the last
	// call, the points start anew. Only one call of Write or Expire runs at a time.
	Write(ctx context.Context, s Session) error
	// Expire deletes the points that are no longer kept, and their packs. It keeps the newest point, those
	// with records of segments that are missing from the bucket, and those with records that the store may have lost.
	Expire(ctx context.Context, s Session) error
	// Needs returns a function that reports whether a point of the history that exists, or is being
	// written, may need a retired segment. It may run at the same time as Write and Expire.
	Needs(ctx context.Context, s Session) (func(Entry) bool, error)
}

// Session is the access of a store to the prefix that it has claimed.
type Session struct {
	Identity
	// Bucket limits the bandwidth, repeats failed requests, and ends those that hang.
	Bucket bucket.Bucket
	// Fence returns nil if the bucket was still the claimed one, this node still led, and it was the only writer of
	// the history, at some time during the call. Call it between a listing and the deletions that follow from it,
	// and between a put and the check of its object.
	Fence func(ctx context.Context) error
	// Others returns what the other stores need, and then calls Fence.
	Others func(ctx context.Context) (*Others, error)
	// Missing lists the segments, and returns those that the bucket lacks.
	Missing func(ctx context.Context) ([]Entry, error)
}
