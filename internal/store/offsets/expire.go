package offsets

import (
	"context"
	"errors"
	"math"
	"time"

	"github.com/oncelog/oncelog/internal/basics/clock"
)

// ExpireOptions of Expire.
type ExpireOptions struct {
	// Reads reports whether a consumer that is no recorded member reads a topic for a group.
	// These offsets stay, like those of a group with members. They are committed again when half of their time has passed, so
	// that they do not expire after a restart, before the consumer is back. Reads is called
	// with locks held, and must not call the store.
	Reads func(group, topic string) bool
}

// Expire deletes offsets that are older than Options.Retention or their own time, and groups
// that have nothing left. It never deletes an offset that has PipelineMark, is pending in a transaction or has
// just been committed, nor a group with an ongoing transaction or recorded members. It
// returns how many offsets it deleted, once that is durable. It continues after an error of a
// partition.
//
// The age of an offset counts from its commit or, if that was later, from when the group lost
// its last member. If the machine lacked the time then, the age counts from the first call after the time has come.
func (s *Store) Expire(ctx context.Context, o ExpireOptions) (n int, err error) {
	never := clock.At(math.MinInt64)
	e := expiry{ExpireOptions: o, keepsSent: s.KeepsSent(), now: s.o.Now().UnixMilli(), old: never, half: never, emptied: s.o.Cutoff(emptyAgeMax), cutoff: s.o.Cutoff}
	if retention := s.Retention(); retention > 0 {
		e.old = s.o.Cutoff(retention)
		e.half = s.o.Cutoff(retention / 2)
		e.emptied = s.o.Cutoff(min(retention, emptyAgeMax))
	}
	for p := range s.present() {
		names, failed := s.names(ctx, p, e.concerns)
		if failed == nil {
			var deleted int
			deleted, failed = s.rewrite(ctx, p, names, e.choose)
			n += deleted
		}
		err = errors.Join(err, failed)
	}
	return n, err
}

// Retention returns how long Expire keeps offsets, or 0 if there is no limit.
func (s *Store) Retention() time.Duration {
	if s.o.Retention == 0 {
		return 0
	}
	return max(s.o.Retention, time.Duration(s.keptFor.Load()))
}

// KeepAtLeast overrides a shorter Options.Retention.
func (s *Store) KeepAtLeast(retention time.Duration) { s.keptFor.Store(int64(retention)) }

// FindOutlived returns a group with an offset that is older than the retention by the present time. It skips the
// partitions that cannot be read, because Expire deletes nothing from them.
func (s *Store) FindOutlived(ctx context.Context) (group string, found bool) {
	if s.Retention() == 0 {
		return "", false
	}
	cutoff := func(age time.Duration) clock.Cutoff { return clock.At(s.o.Now().Add(-age).UnixMilli()) }
	e := expiry{keepsSent: true, old: cutoff(s.Retention()), cutoff: cutoff}
	for p := range s.present() {
		names, err := s.names(ctx, p, func(g *groupState) bool { return g.any(e.expired) })
		if err == nil && len(names) > 0 {
			return names[0], true
		}
	}
	return "", false
}

// emptyAgeMax is how long a group without members and offsets is kept. Kafka deletes it at its next
// check, which is as often.
const emptyAgeMax = 10 * time.Minute

// expiry is the rule by which offsets expire. It has no side effects.
type expiry struct {
	ExpireOptions
	keepsSent bool
	now       int64 // ms
	// The cutoffs for the retention, for half of it, and for emptyAgeMax.
	old, half, emptied clock.Cutoff
	cutoff             func(time.Duration) clock.Cutoff
}

// concerns reports whether something of a group may expire.
func (x *expiry) concerns(g *groupState) bool {
	return g.any(func(e *entry) bool { return x.expired(e) || x.ages(e) }) || x.empty(g) || x.hasStrayState(g)
}

// isExempt reports whether an offset has a mark that keeps it from expiring.
func (x *expiry) isExempt(e *entry) bool {
	return e.isOfPipeline() || (x.keepsSent && e.committed.metadata == sentMark)
}

// kept reports whether a group still reads a topic.
func (x *expiry) kept(g *groupState, topic string) bool {
	return x.reads(g, topic) || g.records.memberCount() != 0
}

func (x *expiry) reads(g *groupState, topic string) bool {
	return x.Reads != nil && x.Reads(g.name, topic)
}

// ages reports whether an offset is to be committed again, for its reader or because its time is stray. This is not done
// for an offset that has its own time to expire, or never expires.
func (x *expiry) ages(e *entry) bool {
	v := &e.committed
	if !e.isRenewable() || x.isExempt(e) {
		return false
	}
	return x.renews(x.old, v.commitMs) || (x.half.IsOld(v.commitMs) && x.reads(e.topic.group, e.topic.name))
}

// isRenewable reports whether committing an offset again changes only its age. The new record would override an offset
// that is pending in a transaction.
func (e *entry) isRenewable() bool {
	return e.isCommitted() && e.pending == nil && e.committed.expireMs < 0
}

// renews reports whether a time is to be replaced with the present one.
func (x *expiry) renews(c clock.Cutoff, ms int64) bool { return c.IsStray(ms) && !c.IsStray(x.now) }

// hasStrayState reports whether a group has lost its last member at a stray time.
func (x *expiry) hasStrayState(g *groupState) bool {
	c, cutoff := g.records.classic, x.old
	if len(g.topics) == 0 {
		cutoff = x.emptied
	}
	return c != nil && c.members == 0 && c.stateMs >= 0 && x.renews(cutoff, c.stateMs)
}

// expired reports whether an offset is too old.
func (x *expiry) expired(e *entry) bool {
	g, v := e.topic.group, &e.committed
	if !e.isCommitted() || e.pending != nil || x.isExempt(e) || x.kept(g, e.topic.name) {
		return false
	}
	if v.expireMs >= 0 {
		const longest = 100 * 365 * 24 * time.Hour // a Duration overflows at 292 years
		return x.cutoff(time.Duration(min(v.expireMs-v.commitMs, longest.Milliseconds())) * time.Millisecond).IsOld(v.commitMs)
	}
	if c := g.records.classic; c != nil && c.protocolType != "" && c.members == 0 && !c.isOld(x.old) {
		return false
	}
	return x.old.IsOld(v.commitMs)
}

// isOld reports whether the last change of a group's state has reached an age, or has no known time.
func (c *classicGroup) isOld(cutoff clock.Cutoff) bool {
	return c.stateMs < 0 || cutoff.IsOld(c.stateMs)
}

// empty reports whether a group has only records of its own, no members, and lost its last
// member long enough ago. Groups of the consumer protocol do not record when that was, and
// expire at once.
func (x *expiry) empty(g *groupState) bool {
	if g.records.memberCount() != 0 || g.transactions > 0 || len(g.topics) > 0 || g.records.hasShareState() {
		return false
	}
	return g.records.classic == nil || g.records.classic.isOld(x.emptied)
}

// choose deletes what expires of a group, and the group itself with the last of it.
func (x *expiry) choose(g *groupState, r *rewrite) {
	if _, changing := r.changing[g.name]; changing { // a member may be joining
		return
	}
	if x.hasStrayState(g) {
		r.renewState(g, x.now)
	}
	stays := false
	r.deleteEntries(g, func(e *entry) bool {
		unread := r.isUnread(e)
		if !unread && x.expired(e) {
			return true
		}
		if stays = true; !unread && x.ages(e) {
			r.recommit(e, e.committed.offset, x.now)
		}
		return false
	})
	_, active := r.active[g.name]
	if r.more || stays || active || g.transactions > 0 || g.records.memberCount() != 0 || g.records.hasShareState() {
		return
	}
	if len(g.topics) > 0 || x.empty(g) {
		r.deleteGroup(g)
	}
}
