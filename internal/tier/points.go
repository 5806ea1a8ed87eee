package tier

import (
	"context"
	"errors"

	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/log/bucket"
)

// ErrBehind from Points.Write or Points.Expire makes a store leave its history.
var ErrBehind = errors.New("the store is behind its bucket")

// Points writes the restore points of a store. Package manager calls it, and only on the leader.
type Points interface {
	// Newest returns the id and the time of the newest point of a history, or "". It is safe for concurrent use.
	Newest(ctx context.Context, b bucket.Bucket, history ID) string
	// Topics returns the topics of the newest point. The next start needs the records of their deletions.
	Topics(ctx context.Context, s Session) (map[storage.TopicID]bool, error)
	// Write writes a restore point if the store has changed. If the history differs from that of the last
	// call, the points start anew. Only one call of Write or Expire runs at a time.
	Write(ctx context.Context, s Session) error
	// Expire deletes the points that are no longer kept, and their packs. It keeps the newest point, those
	// that a restore holds, and those that may have the last copy of some records.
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
	// Stamp records a new token, and puts the claim with it. Call it between the sync of a cut and the put of its
	// point. It returns a zero claim if the store cannot record a token, since a point matters most then.
	Stamp func(ctx context.Context) (Claim, error)
	// Others returns what the other stores need, and then calls Fence.
	Others func(ctx context.Context) (*Others, error)
	// Missing lists the segments, and returns those that the bucket lacks.
	Missing func(ctx context.Context) ([]Entry, error)
}
