package node

import (
	"fmt"
	"slices"

	"github.com/oncelog/oncelog/internal/cluster/protocol"
)

// After a failover, the nodes of the old cluster must stop for good, or clients would see two histories. A node retires
// only if the recorded address of a member answers, and names this cluster as a predecessor. It ignores such a greeting
// from anywhere else, so a rehearsal on a clone of the standby's disk never stops the cluster.

var errRetired = fmt.Errorf("%w: another node has taken over from its cluster by a failover, so it never starts again. "+
	"It may have newer records than that node had: keep its directory, which 'oncelog cluster detach' makes a plain store", ErrRemoved)

// retireIfSucceeded takes the answer to a greeting, or its refusal. The next turn saves the retirement, and stops the node.
func (l *loop) retireIfSucceeded(address string, g *protocol.Greeting, err error) {
	_, isMember := l.contacts.newest.ByAddress(address)
	if isMember && isSuccessor(g, err, l.state.Founding) {
		l.state.Retired = true
	}
}

// isSuccessor reports whether an answer, or else the error in its place, names a cluster as a predecessor.
func isSuccessor(g *protocol.Greeting, err error, cluster protocol.Founding) bool {
	if err != nil {
		return protocol.Succeeds(err, cluster)
	}
	return slices.Contains(g.Members.Predecessors, cluster)
}

// hasAskedStandbys reports whether the first greeting of each standby has had an outcome, or has had its time. One of
// them may have taken over while this node was down.
func (l *loop) hasAskedStandbys() bool {
	if l.now.Sub(l.started) > protocol.GreetTimeout {
		return true
	}
	return !slices.ContainsFunc(l.state.Members.List, func(m protocol.Member) bool {
		return m.Standby && l.contacts.whyAbsent(m.Address, l.now) == errNotAsked
	})
}
