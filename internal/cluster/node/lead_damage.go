package node

import (
	"time"

	"github.com/oncelog/oncelog/internal/cluster/protocol"
)

// repairTurnDelay is how long a damaged leader waits for a sound successor. The followers repair
// their own damage in that time, if they can do that without a sound leader.
const repairTurnDelay = 5 * time.Second

// yieldToRepair hands the lead to a follower that has damage too, because only followers repair. The
// leader does that once for new damage, so that damage which no node can repair does not move the
// lead back and forth.
func (l *loop) yieldToRepair() {
	var since time.Time
	l.mu.Lock()
	if l.opening != nil {
		since = l.opening.untriedSince
	}
	l.mu.Unlock()
	if l.handover != nil || since.IsZero() || l.now.Sub(since) < repairTurnDelay {
		return
	}
	for _, m := range l.state.Members.List {
		if l.canStandIn(m) {
			l.beginHandover(m)
			l.handover.standIn = true
			return
		}
	}
}

// canStandIn reports whether a member could lead at once, whatever damage it has.
func (l *loop) canStandIn(m protocol.Member) bool {
	g := l.replicaOf(m)
	return l.leads() && m.Node != l.o.Node && m.Voter && g != nil && g.State == StateFollower && l.wasCaughtUp(m.Replica)
}
