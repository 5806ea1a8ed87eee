package node

import (
	"context"
	"fmt"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/oncelog/oncelog/internal/cluster/protocol"
	"github.com/oncelog/oncelog/internal/partition/quorum"
)

// This file changes the roles of nodes; see "Standbys" in the package comment.

// AddStandby is Add for a standby. Errors: ErrRefused below its feature level, and as for Add.
func (n *Node) AddStandby(ctx context.Context, node int32, address string) error {
	_, err := n.order(ctx, request{Kind: kindAddStandby, Node: node, Address: address})
	return err
}

// SetStandby makes a node a standby, or lets a standby join the voters. See AwaitVote for the end of that.
//
// Errors: ErrUnknownNode, ErrRefused, and as for Add.
func (n *Node) SetStandby(ctx context.Context, node int32, standby bool) error {
	r := request{Kind: kindMakeVoter, Node: node}
	if standby {
		r.Kind = kindMakeStandby
	}
	_, err := n.order(ctx, r)
	return err
}

// AwaitVote returns once a joining node is in sync. It gives up if that node has not been seen to join for
// orderTimeout, but not while it works.
//
// Errors: ErrUnreachable, ErrClosed, that of ctx.
func (n *Node) AwaitVote(ctx context.Context, node int32) error {
	during, cancel := n.during(ctx)
	defer cancel()
	for seenAt := n.tasks.now(); n.tasks.now().Sub(seenAt) < orderTimeout; {
		s := n.Status()
		m, _ := s.Member(node)
		if m.InSync {
			return nil
		}
		if m.Alive && s.Leader >= 0 {
			seenAt = n.tasks.now()
		}
		if !n.tasks.sleep(during, tickInterval/2) {
			return n.whyEnded(ctx, nil)
		}
	}
	return fmt.Errorf("%w: node %d or the leader does not answer; it gets its vote when both do, so see `oncelog cluster status`", ErrUnreachable, node)
}

// isStandby reports whether this node is a standby, by the newest members that it has heard of.
func (l *loop) isStandby() bool {
	me, _ := l.contacts.newest.ByNode(l.o.Node)
	return me.Standby
}

// CheckStandbyLevel returns an ErrRefused unless a cluster with some feature level may have standbys.
func CheckStandbyLevel(level int) error {
	if level < quorum.LevelStandby {
		return fmt.Errorf("%w: standbys need the feature level %d, and the cluster has %d; upgrade all nodes, and then run `oncelog cluster upgrade`",
			ErrRefused, quorum.LevelStandby, level)
	}
	return nil
}

// makeStandby takes the vote from a node. It returns no outcome if that is a standby already.
func (l *loop) makeStandby(node int32) (*outcome, error) {
	m, err := l.member(node)
	if err != nil || m.Standby {
		return nil, err
	}
	if err := CheckStandbyLevel(l.state.Members.Level); err != nil {
		return nil, err
	}
	if node == l.o.Node {
		return nil, fmt.Errorf("%w: node %d is the leader; move the lead with `oncelog cluster lead` first", ErrRefused, node)
	}
	if err := l.checkSpared(m); err != nil {
		return nil, err
	}
	standby := protocol.Member{Node: m.Node, Address: m.Address, Replica: m.Replica, Standby: true}
	return l.proposeMembers(pb.ConfChangeAddLearnerNode, m.Replica, l.state.Members.With(standby)), nil
}

// makeVoter makes a standby a joining node, which adjustMembers then promotes. It returns no outcome for another node.
func (l *loop) makeVoter(node int32) (*outcome, error) {
	m, err := l.member(node)
	if err != nil || !m.Standby {
		return nil, err
	}
	// A joining node may be needed for a majority, and gets entries without the checks that protect a standby.
	s, _ := l.Status().Standby(node)
	if !s.Alive || l.now.Sub(s.CurrentAt) > standbyLagMax || !l.isFollowedBy(m) {
		return nil, fmt.Errorf("%w: node %d is not current; see its problem in `oncelog cluster status`", ErrRefused, node)
	}
	m.Standby, m.CompactsTo = false, l.commit
	return l.proposeMembers(pb.ConfChangeUpdateNode, 0, l.state.Members.With(m)), nil
}

// The voters remove tombstones without asking a standby. If it got a vote with the older values of those keys, a
// consumer could read such a value there, and then move to a node that has no tombstone for it any more. So a former
// standby compacts all its partitions first.

// compaction is the state of that work.
type compaction struct {
	isRunning bool
	reached   uint64 // the partitions are compacted up to this entry
}

// compactionRetry is the time until a failed compaction is tried again.
const compactionRetry = 5 * time.Second

// compactForVote runs at each tick, and starts the compaction for which the node's vote waits.
func (l *loop) compactForVote() {
	me, _ := l.state.Members.ByReplica(l.state.Replica)
	if l.compaction.isRunning || l.compaction.reached >= me.CompactsTo {
		return
	}
	l.compaction.isRunning = true
	n := l.Node
	l.tasks.start(func() { // ends with the store
		reached := n.compactAll(me.CompactsTo)
		n.inbox.post(func(l *loop) {
			l.compaction = compaction{reached: reached}
			l.touch()
		})
	})
}

// compactAll compacts the partitions once the store has applied an entry. It returns its index, or 0 after a failure.
func (n *Node) compactAll(index uint64) uint64 {
	o := n.borrowAt(n.keeping, index, never)
	if o == nil {
		return 0
	}
	err := n.settle(o.ctx, o)
	if err == nil {
		leave := n.tasks.alone()
		err = o.CompactAll(o.ctx)
		leave()
	}
	n.giveBack(o)
	if err == nil {
		return index
	}
	if o.ctx.Err() == nil {
		n.event(EventWaiting, "node %d gets no vote until it has compacted its partitions, and tries again after an error: %v", n.o.Node, err)
		n.tasks.sleep(n.keeping, compactionRetry)
	}
	return 0
}
