package node

import (
	"fmt"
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
			l.beginHandover(m, EventRole, "only a follower can repair its damaged partitions")
			l.handover.standIn = true
			return
		}
	}
}

// warnOfSoleDamage warns if the only voter has damage that the other nodes have failed to copy. None of them gets a
// vote then, and only the operator may give up the records.
func (l *loop) warnOfSoleDamage() {
	voters, _ := l.state.Members.Replicas()
	_, h := l.shared()
	if len(voters) > 1 || h.damaged == 0 {
		return
	}
	lacking := 0
	for _, m := range l.Status().Members {
		if m.Node == l.o.Node || !m.Alive {
			continue
		}
		if m.Damaged == 0 { // It may have the records, or may still be copying.
			return
		}
		lacking++
	}
	if lacking > 0 {
		l.warn(EventDamage, fmt.Sprintf("node %d is the only voter, and no other node gets a vote, because none can copy its damaged partitions. "+
			"If that lasts with all nodes running, stop them, run 'oncelog cluster detach' and 'oncelog repair' on node %[1]d, "+
			"and start a new cluster from it. Give the other nodes new directories, and keep their old ones until they are in sync. "+
			"If you delete the damaged topic instead, or its segment expires, the nodes continue within ten minutes", l.o.Node))
	}
}

// canStandIn reports whether a member could lead at once, whatever damage it has.
// A node with damage may lead if no other node can, because one partition would otherwise stop all of them.
func (l *loop) canStandIn(m protocol.Member) bool {
	g := l.replicaOf(m)
	return l.leads() && m.Node != l.o.Node && m.Voter && g != nil && g.State == StateFollower && l.wasCaughtUp(m.Replica)
}
