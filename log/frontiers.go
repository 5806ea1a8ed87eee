package log

import (
	"github.com/oncelog/oncelog/internal/partition/producerstate"
	"github.com/oncelog/oncelog/log/internal/frontier"
)

// Frontier identifies one of the Frontiers.
type Frontier uint8

// The frontiers that a caller can wait for.
const (
	FrontierLogStart      = Frontier(frontier.LogStart)
	FrontierLastStable    = Frontier(frontier.LastStable)
	FrontierHighWatermark = Frontier(frontier.HighWatermark)
	FrontierLogEnd        = Frontier(frontier.LogEnd)
	FrontierDurable       = Frontier(frontier.Durable)
)

// Frontiers are the offsets that bound a log. All but LogStart are exclusive.
type Frontiers struct {
	LogStart      int64 // first offset that may be read
	LastStable    int64 // read_committed stops here
	HighWatermark int64 // every reader stops here
	LogEnd        int64 // offset of the next append
	Durable       int64 // everything below is on the disk
}

// Of returns one of the frontiers.
func (f Frontiers) Of(which Frontier) int64 { return frontier.Offsets(f).Of(frontier.Kind(which)) }

// Frontiers returns the current frontiers. Their order is right even if they move meanwhile.
func (l *Log) Frontiers() Frontiers { return Frontiers(l.front.Now()) }

// AdvanceHighWatermark raises the high watermark of a replicated log to offset, but not
// above the log end or the offset of a truncation in progress. It never lowers it. A store
// moves the high watermark of its logs itself, and for them the call does nothing.
func (l *Log) AdvanceHighWatermark(offset int64) {
	if !l.o.Replicated && l.storeOnly() != nil {
		return
	}
	l.front.Advance(offset)
}

// ruleFor returns what the high watermark of a log follows.
func ruleFor(level Durability, replicated bool) frontier.Rule {
	switch {
	case replicated:
		return frontier.FollowsCaller
	case level == DurabilityOS:
		return frontier.FollowsEnd
	}
	return frontier.FollowsDurable
}

// firstUndecided returns the first offset of the earliest ongoing transaction, or frontier.NoneUndecided.
func firstUndecided(t *producerstate.Table) int64 {
	if first, open := t.FirstUndecided(); open {
		return first
	}
	return frontier.NoneUndecided
}
