package node

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/oncelog/oncelog/internal/cluster/protocol"
)

// errNotNow: this node does not lead, or is busy with another change. Nothing was done.
var errNotNow = errors.New("cluster: not now")

// offerTicks is how often a leader repeats a snapshot, which may be lost or held back.
const offerTicks = 10

// watchFollowers notes which followers are caught up: they have what was committed half a second ago. One tick would be
// shorter than the round trip to another site.
func (l *loop) watchFollowers() {
	r := &l.report
	caughtUp := map[uint64]time.Time{}
	var offered []uint64
	l.raft.WithProgress(func(id uint64, _ raft.ProgressType, p tracker.Progress) {
		if caughtUp[id] = r.caughtUp[id]; p.State == tracker.StateReplicate && p.Match >= r.commitAtTicks[0] {
			caughtUp[id] = l.now
		} else if p.State == tracker.StateSnapshot && l.ticks%offerTicks == 0 {
			offered = append(offered, id)
		}
	})
	r.caughtUp = caughtUp
	newest := copy(r.commitAtTicks[:], r.commitAtTicks[1:])
	r.commitAtTicks[newest] = l.commit
	for _, id := range offered {
		l.raft.ReportSnapshot(id, raft.SnapshotFailure)
	}
}

func (l *loop) wasCaughtUp(replica uint64) bool {
	return l.now.Sub(l.report.caughtUp[replica]) <= contactTimeout
}

// noteCaughtUp notes the followers that have all committed entries. So one that a new leader shows as
// in sync before its first tick stays so at the next write.
func (l *loop) noteCaughtUp() {
	if l.report.caughtUp == nil {
		l.report.caughtUp = map[uint64]time.Time{}
	}
	l.raft.WithProgress(func(id uint64, _ raft.ProgressType, p tracker.Progress) {
		if p.Match >= l.commit {
			l.report.caughtUp[id] = l.now
		}
	})
}

// isCaughtUp reports on the leader whether another member has a sound store and the newest entries.
func (l *loop) isCaughtUp(m protocol.Member) bool {
	g := l.replicaOf(m)
	return g != nil && g.State == StateFollower && g.Damaged == 0 &&
		(l.wasCaughtUp(m.Replica) || l.leads() && l.progressOf(m.Replica).Match >= l.commit)
}

// isInSync reports on the leader whether a member is a voter that is caught up.
func (l *loop) isInSync(m protocol.Member) bool {
	if m.Node == l.o.Node {
		_, h := l.shared()
		return h.state == StateLeader && h.damaged == 0
	}
	return m.Voter && l.isCaughtUp(m)
}

// knowsVoters reports whether a member has saved who votes. Until the others have, they cannot count
// a new voter, and the cluster does not survive the loss of its leader.
func (l *loop) knowsVoters(m protocol.Member) bool {
	g := l.replicaOf(m)
	if g == nil {
		return m.Node == l.o.Node
	}
	theirs, _ := g.Members.Replicas()
	ours, _ := l.state.Members.Replicas()
	return slices.Equal(theirs, ours)
}

// adjustMembers makes one step towards a voter for each node. Founding, adding and replacing are the
// same path: remove the replica that is gone, add a learner, promote it when it has caught up.
//
// It works from greetings, which nodes send five times a second with their state, membership, indexes and
// free space. Only a greeting from the recorded address can replace a replica. A leader that is removed
// hands over first, because with two voters the other could miss the commit and never be elected.
//
// The status and the trimming of the log use the same greetings, so there is one protocol, and each node can report on
// all others.
func (l *loop) adjustMembers() {
	members := l.state.Members
	for _, m := range members.List {
		if !l.mayChange() {
			return
		}
		g := l.contacts.answer(m.Address, l.now)
		there := m.Node != l.o.Node && l.isOurs(g) && g.Node == m.Node && g.State != StateClosing
		switch next := m; {
		case m.Replica == 0 && there && g.LevelMax >= members.Level:
			next.Replica = g.Replica
			l.proposeMembers(pb.ConfChangeAddLearnerNode, g.Replica, members.With(next))
		case m.Replica != 0 && there && g.Replica != m.Replica && l.replicaOf(m) == nil:
			next.Replica, next.Voter = 0, false
			l.proposeMembers(pb.ConfChangeRemoveNode, m.Replica, members.With(next))
		case m.Replica != 0 && !m.Voter && !m.Standby && l.isCaughtUp(m) && l.replicaOf(m).Compacted >= m.CompactsTo:
			next.Voter, next.CompactsTo = true, 0
			l.proposeMembers(pb.ConfChangeAddNode, m.Replica, members.With(next))
		}
	}
}

func (l *loop) mayChange() bool {
	return l.leads() && l.change == nil && l.handover == nil && !l.leaving
}

// proposeMembers proposes new members. For Raft that changes one replica, or none if replica is 0.
// Raft must be drained.
func (l *loop) proposeMembers(kind pb.ConfChangeType, replica uint64, members protocol.Members) *outcome {
	members.Forming = members.Forming && slices.ContainsFunc(members.List, func(m protocol.Member) bool { return !m.Voter && !m.Standby })
	o := newOutcome()
	if err := members.Check(); err != nil {
		o.finish(fmt.Errorf("%w: %w", ErrRefused, err))
	} else if l.raft.ProposeConfChange(&pb.ConfChange{Type: &kind, NodeId: &replica, Context: encodeMembers(members)}) != nil {
		o.finish(errNotNow)
	} else {
		l.change = o
	}
	return o
}

// applyChange applies a committed change of members. It is saved before anything is sent.
func (l *loop) applyChange(e *pb.Entry) error {
	change, members, err := decodeChange(e)
	if err != nil {
		return fmt.Errorf("read the change of members in entry %d: %w", e.GetIndex(), err)
	}
	l.raft.ApplyConfChange(change)
	l.event(EventMembers, "%s", describeChange(l.state.Members, members))
	if err := l.setMembers(members); err != nil {
		return err
	}
	l.endChange(nil)
	return nil
}

func (l *loop) setMembers(members protocol.Members) error {
	l.contacts.doubtPredecessors(l.state.Members, members)
	if l.state.Members = members; members.Index > l.contacts.newest.Index {
		l.contacts.newest = members
	}
	if me, _ := members.ByReplica(l.state.Replica); me.Voter {
		l.state.Follows = protocol.Following{}
	}
	l.noteStart()
	l.touch()
	return l.save()
}

func (l *loop) endChange(err error) {
	if l.change != nil {
		l.publish() // the caller finds the change in Status
		l.change.finish(err)
		l.change = nil
	}
}

func describeChange(old, members protocol.Members) string {
	for _, m := range old.List {
		if _, stays := members.ByNode(m.Node); !stays {
			return fmt.Sprintf("node %d was removed", m.Node)
		}
	}
	for _, m := range members.List {
		switch was, known := old.ByNode(m.Node); {
		case !known && m.Standby:
			return fmt.Sprintf("node %d at %s was added as a standby", m.Node, m.Address)
		case !known:
			return fmt.Sprintf("node %d at %s was added", m.Node, m.Address)
		case was.Address != m.Address:
			return fmt.Sprintf("node %d has moved to %s", m.Node, m.Address)
		case was.Replica != 0 && m.Replica == 0:
			return fmt.Sprintf("node %d has lost its state, and is replaced", m.Node)
		case was.Replica != m.Replica:
			return fmt.Sprintf("node %d catches up", m.Node)
		case !was.Standby && m.Standby:
			return fmt.Sprintf("node %d is a standby", m.Node)
		case was.Standby && !m.Standby:
			return fmt.Sprintf("node %d is no standby any more, and votes once it has compacted its partitions", m.Node)
		case was.Voter != m.Voter:
			return fmt.Sprintf("node %d has caught up, and votes", m.Node)
		}
	}
	return fmt.Sprintf("the feature level is %d", members.Level)
}

// add records a node, or its new address. It joins when it is started. A known node keeps its role.
func (l *loop) add(node int32, address string, standby bool) (*outcome, error) {
	members := l.state.Members
	m, known := members.ByNode(node)
	if err := CheckStandbyLevel(members.Level); standby && err != nil {
		return nil, err
	}
	if known && standby && !m.Standby {
		return nil, fmt.Errorf("%w: node %d is a member already, and no standby; take another number, or run `oncelog cluster role %[2]d standby`", ErrDuplicateNode, node)
	}
	if other, taken := members.ByAddress(address); taken {
		return nil, fmt.Errorf("%w: node %d already has the address %s", ErrDuplicateNode, other.Node, address)
	}
	if known && (node == l.o.Node && l.o.Peers[node] != address || l.isOurs(l.contacts.answer(m.Address, l.now))) {
		return nil, fmt.Errorf("%w: node %d is running at %s; take another number, or stop it before its address is changed", ErrDuplicateNode, node, m.Address)
	}
	m.Node, m.Address, m.Standby = node, address, m.Standby || standby
	return l.proposeMembers(pb.ConfChangeUpdateNode, 0, members.With(m)), nil
}

// remove removes a node. The leader first hands the lead over, and its successor removes it.
func (l *loop) remove(node int32) (*outcome, error) {
	m, err := l.member(node)
	if err != nil {
		return nil, err
	}
	if err := l.checkSpared(m); err != nil {
		return nil, fmt.Errorf("%w, or use `oncelog cluster detach` to leave a plain store", err)
	}
	if node != l.o.Node {
		return l.proposeMembers(pb.ConfChangeRemoveNode, m.Replica, l.state.Members.Without(node)), nil
	}
	if to, found := l.successor(); found {
		l.beginHandover(to, EventRole, "it is being removed")
	}
	return nil, errNotNow
}

// checkSpared returns an error unless the other voters have a majority in sync without the vote of a member.
func (l *loop) checkSpared(m protocol.Member) error {
	rest, inSync := l.state.Members.Without(m.Node), 0
	for _, x := range rest.List {
		if x.Node == l.o.Node || l.isInSync(x) {
			inSync++
		}
	}
	if inSync < rest.Majority() && m.Voter {
		return fmt.Errorf("%w: without node %d the voters in sync would be %d, and a majority is %d; wait for the others", ErrRefused, m.Node, inSync, rest.Majority())
	}
	return nil
}

func (l *loop) member(node int32) (protocol.Member, error) {
	m, known := l.state.Members.ByNode(node)
	if !known {
		return m, fmt.Errorf("%w %d: the members are %s", ErrUnknownNode, node, l.state.Members)
	}
	return m, nil
}

// transfer hands the lead to a node. It returns no outcome if that is the leader.
func (l *loop) transfer(node int32) (*outcome, error) {
	m, err := l.member(node)
	if err != nil || node == l.o.Node {
		return nil, err
	}
	if m.Standby {
		return nil, fmt.Errorf("%w: node %d is a standby, which never leads; run `oncelog cluster role %[2]d voter` first", ErrRefused, node)
	}
	if !l.canSucceed(m) {
		return nil, fmt.Errorf("%w: node %d is not in sync; wait until `oncelog cluster status` shows that it is", ErrRefused, node)
	}
	if _, h := l.shared(); !l.hasRoom(m) && !l.isLow(h.free) {
		return nil, fmt.Errorf("%w: node %d has less than %d bytes free, and would hand the lead on; add space first", ErrRefused, node, l.o.FreeBytesMin)
	}
	return l.beginHandover(m, EventRole, "an operator has asked for that"), nil
}

// upgrade raises the feature level to the highest one that all members support, and returns it.
func (l *loop) upgrade() (*outcome, int, error) {
	members, level := l.state.Members, l.o.LevelMax
	for _, m := range members.List {
		if m.Node == l.o.Node {
			continue
		}
		x, alive := l.contactOf(m)
		if !alive {
			return nil, 0, fmt.Errorf("%w: it is unknown which level node %d supports, since it does not answer; start it, or remove it", ErrRefused, m.Node)
		}
		level = min(level, x.said.LevelMax)
	}
	if level <= members.Level {
		return nil, members.Level, nil
	}
	members.Level = level
	return l.proposeMembers(pb.ConfChangeUpdateNode, 0, members), level, nil
}
