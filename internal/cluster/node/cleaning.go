package node

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"time"

	"github.com/oncelog/oncelog/internal/cluster/protocol"
	"github.com/oncelog/oncelog/internal/cluster/replica"
)

// The cleaner removes a tombstone only when all nodes have cleaned past it long enough ago, so it asks
// them before each round that could remove one. It waits up to 2 s for each node. Package cleaner has
// the rule.

// kindSettled is the request for the settled offset of a partition. A frame with the offset, as
// JSON, follows the reply.
const kindSettled = "settled"

// EventTombstonesKept reports that tombstones stay, because it is not known how far another node has cleaned.
const EventTombstonesKept EventKind = "tombstones kept"

// settledElsewhere returns the lowest settled offset of a partition on the other members. It returns 0
// if one of them does not answer, as a node of release 0.3.0 does not.
func (n *Node) settledElsewhere(ctx context.Context, key replica.PartitionKey, forCommits bool) int64 {
	members := n.Status().Members
	if len(members) == 0 {
		return 0
	}
	lowest := int64(math.MaxInt64)
	for _, m := range members {
		if m.Node == n.o.Node || m.Replica == 0 { // a node that has not joined will copy from the others
			continue
		}
		offset, err := n.askSettled(ctx, m, request{Kind: kindSettled, Partition: key, ForCommits: forCommits})
		if err != nil && ctx.Err() == nil {
			n.inbox.post(func(l *loop) { l.warnUnsettled(m, err) })
		}
		if lowest = min(lowest, offset); err != nil || lowest <= 0 {
			return 0
		}
	}
	return lowest
}

// restartMax is how long a node may be away before the others warn that it keeps them from removing tombstones.
const restartMax = 10 * time.Minute

// warnUnsettled reports that a member has not said how far it has cleaned, unless it may only be restarting.
func (l *loop) warnUnsettled(m MemberStatus, err error) {
	if !mayBeRestarting(m, l.started, l.now) {
		l.warn(EventTombstonesKept, fmt.Sprintf("node %d can remove no tombstones from compacted topics until node %d reports how far it has cleaned: %v",
			l.o.Node, m.Node, err))
	}
}

// mayBeRestarting reports whether a member has not been away for long, or is back and does not serve yet. started is
// when this node began to listen for it.
func mayBeRestarting(m MemberStatus, started, now time.Time) bool {
	if m.Alive {
		return m.State != StateFollower && m.State != StateLeader
	}
	return now.Sub(cmp.Or(m.LastContact, started)) < restartMax
}

func (n *Node) askSettled(ctx context.Context, m MemberStatus, r request) (offset int64, err error) {
	if !m.Alive {
		return 0, ErrUnreachable
	}
	ctx, cancel := both(n.running, ctx)
	defer cancel()
	n.tasks.start(func() { // ends with ctx
		n.tasks.sleep(ctx, protocol.GreetTimeout)
		cancel()
	})
	s, err := n.dial(ctx, m.Node)
	if err != nil {
		return 0, err
	}
	defer s.close()
	if _, err = s.begin(n.signed(r)); err == nil {
		err = s.readJSON(&offset)
	}
	return offset, err
}

func (n *Node) serveSettled(s *stream, r request) error {
	o := n.borrowAt(n.running, 0, n.tasks.now())
	if o == nil {
		return s.writeJSON(replyOf(fmt.Errorf("node %d has no open store", n.o.Node)))
	}
	offset, err := o.Settled(r.Partition, r.ForCommits)
	n.giveBack(o)
	if sendErr := s.writeJSON(replyOf(err)); sendErr != nil || err != nil {
		return sendErr
	}
	return s.writeJSON(offset)
}
