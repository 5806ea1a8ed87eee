// Package hook gives the packages of this module the operations of package log that
// programs must not call. Because the package is internal, they stay out of the public API.
// For a store, a queue or a transaction coordinator, use owner.Inside.
package hook

import (
	"context"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/log"
)

// Log returns the methods of a log that only its store may call.
//
// Only this package uses log.Hold. A hook that package log sets would have to return an
// interface, and the arguments of every append would then be allocated on the heap.
var Log = owner.Bind(log.Hold)

// The next functions run in every append, for every record of a producer, or for every partition of a Fetch. They avoid
// the indirect calls of Log.

// Ended is Log(l).Ended.
func Ended(l *log.Log) bool { return log.Hold(l, owner.Store()).Ended() }

// LiveConfig is Log(l).LiveConfig.
func LiveConfig(l *log.Log) *log.Config { return log.Hold(l, owner.Store()).LiveConfig() }

// NextEpoch is Log(l).NextEpoch.
func NextEpoch(l *log.Log) int32 { return log.Hold(l, owner.Store()).NextEpoch() }

// Reached is Log(l).Reached.
func Reached(l *log.Log, end int64, level log.Durability) bool {
	return log.Hold(l, owner.Store()).Reached(end, level)
}

// Frozen is Log(l).Frozen.
func Frozen(l *log.Log) bool { return log.Hold(l, owner.Store()).Frozen() }

// GenerationOf is Log(l).Generation.
func GenerationOf(l *log.Log) Generation { return log.Hold(l, owner.Store()).Generation() }

// EndsAt is Log(l).EndsAt.
func EndsAt(l *log.Log, end int64) bool { return log.Hold(l, owner.Store()).EndsAt(end) }

// EndsAtOneInstant is Log(nil).EndsAtOneInstant.
func EndsAtOneInstant(dst []int64, logs []*log.Log) []int64 {
	return log.Hold(nil, owner.Store()).EndsAtOneInstant(dst, logs)
}

// IsOngoingFrom is Log(l).IsOngoingFrom.
func IsOngoingFrom(l *log.Log, p batch.Producer, offset int64) bool {
	return log.Hold(l, owner.Store()).IsOngoingFrom(p, offset)
}

// EndOwnTransaction is Log(l).EndOwnTransaction.
func EndOwnTransaction(ctx context.Context, l *log.Log, b batch.Batch, m *batch.Marker, tv2, try bool) (end int64, err error) {
	return log.Hold(l, owner.Store()).EndOwnTransaction(ctx, b, m, tv2, try)
}

// AppendTo is Log(l).AppendTo.
func AppendTo(
	ctx context.Context, l *log.Log, a *log.Appended, b batch.Batch, o *log.AppendOptions, built owner.Built,
) error {
	return log.Hold(l, owner.Store()).AppendTo(ctx, a, b, o, built)
}

// AppendDraft is Log(l).AppendDraft.
func AppendDraft(ctx context.Context, l *log.Log, a *log.Appended, d *batch.Draft, o *log.AppendOptions) error {
	return log.Hold(l, owner.Store()).AppendDraft(ctx, a, d, o)
}

// Generation is the result of Log(l).Generation, whose type is internal to package log.
type Generation interface {
	// Truncated reports whether a later truncation has removed the record just below offset.
	Truncated(offset int64) bool
}
