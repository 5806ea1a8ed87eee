package node

import (
	"fmt"
	"slices"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/tracker"

	"github.com/oncelog/oncelog/internal/cluster/protocol"
)

// When the leader hangs up, its process has probably ended. The voters then campaign one after the
// other without waiting for a timeout. Pre-votes make a wrong guess harmless.
const (
	campaignFirst = 5 * time.Millisecond // until the others have noticed too
	campaignGap   = 40 * time.Millisecond
	campaignRetry = 250 * time.Millisecond
	suspectFor    = electionTicks * tickInterval
)

// suspect is a leader that has hung up. Without a replica it is only the time of a campaign.
type suspect struct {
	replica    uint64
	address    string
	campaignAt time.Time
	until      time.Time
}

// suspectLeader plans a campaign. Nodes with a sound store come first.
func (l *loop) suspectLeader(address string) {
	voters, _ := l.state.Members.Replicas()
	voters = slices.DeleteFunc(voters, func(v uint64) bool { return v == l.soft.Lead })
	rank := max(slices.Index(voters, l.state.Replica), 0)
	if _, h := l.shared(); h.state != StateFollower || h.damaged > 0 || l.isLow(h.free) {
		rank += len(voters)
	}
	l.suspect = &suspect{replica: l.soft.Lead, address: address,
		campaignAt: l.now.Add(campaignFirst + time.Duration(rank)*campaignGap), until: l.now.Add(suspectFor)}
	if l.raft.BasicStatus().Lead == l.suspect.replica {
		_ = l.raft.ForgetLeader() // it cannot fail
	}
}

// forgetLostLeader makes a node without a vote forget a leader that no longer answers. Raft does that only when a
// node campaigns, so the status of such a node would name that leader for ever.
func (l *loop) forgetLostLeader() {
	members := l.contacts.newest
	me, _ := l.state.Members.ByReplica(l.state.Replica)
	leader, known := members.ByReplica(l.soft.Lead)
	if known && !me.Voter && !l.isLeader() && l.replicaOf(leader) == nil {
		_ = l.raft.ForgetLeader() // it cannot fail
	}
}

// planRunoff plans one more campaign when the node has become a candidate. If two split the votes,
// Raft would wait for another timeout. Later campaigns get all of that time, which slow disks need.
func (l *loop) planRunoff() {
	if l.soft.Lead != 0 {
		l.ranOff = false
	}
	if l.soft.RaftState != raft.StateCandidate || l.ranOff || l.suspect != nil {
		return
	}
	voters, _ := l.state.Members.Replicas()
	at := l.now.Add(campaignRetry + time.Duration(max(slices.Index(voters, l.state.Replica), 0))*campaignGap)
	l.ranOff, l.suspect = true, &suspect{campaignAt: at, until: at.Add(tickInterval)}
}

func (l *loop) campaignIfDue() {
	s := l.suspect
	if s == nil {
		return
	}
	back := l.contacts.answer(s.address, l.now)
	if l.raft.BasicStatus().Lead != 0 || back != nil && back.Leads || l.now.After(s.until) || l.leaving {
		l.suspect = nil
	} else if !l.now.Before(s.campaignAt) {
		s.campaignAt = l.now.Add(campaignRetry)
		_ = l.raft.Campaign() // it cannot fail
	}
}

// handoverTimeout limits the flush of the store and the election of the successor.
const handoverTimeout = 3 * time.Second

// handover is a transfer of the lead. The store resigns first, since Raft drops proposals meanwhile.
type handover struct {
	*outcome
	to      protocol.Member
	standIn bool // the successor may have damage; see yieldToRepair
	until   time.Time
}

// canSucceed reports whether a member could serve as the leader at once.
func (l *loop) canSucceed(m protocol.Member) bool {
	return l.isLeader() && m.Node != l.o.Node && l.isInSync(m)
}

// successor returns the member that has the most entries of those that could lead. It prefers one
// with free space.
func (l *loop) successor() (best protocol.Member, found bool) {
	var most uint64
	for _, m := range l.state.Members.List {
		if l.canSucceed(m) {
			match, roomy := l.progressOf(m.Replica).Match, l.hasRoom(m)
			if !found || roomy && !l.hasRoom(best) || roomy == l.hasRoom(best) && match > most {
				best, most, found = m, match, true
			}
		}
	}
	return best, found
}

// hasRoom reports whether another member has enough free space to take data as the leader.
func (l *loop) hasRoom(m protocol.Member) bool {
	g := l.replicaOf(m)
	return g != nil && !l.isLow(g.FreeBytes)
}

func (l *loop) progressOf(replica uint64) (found tracker.Progress) {
	l.raft.WithProgress(func(id uint64, _ raft.ProgressType, p tracker.Progress) {
		if id == replica {
			found = p
		}
	})
	return found
}

// beginHandover begins to hand the lead to a member, and reports the reason as an event of some kind.
func (l *loop) beginHandover(to protocol.Member, kind EventKind, reason string) *outcome {
	l.event(kind, "node %d hands the lead to node %d, because %s", l.o.Node, to.Node, reason)
	l.handover = &handover{outcome: newOutcome(), to: to, until: l.now.Add(handoverTimeout)}
	return l.handover.outcome
}

// yieldIfUnsound hands the lead to a sound node if the store has damage or does not work. If its disk is
// nearly full, it hands the lead to a node that has space.
func (l *loop) yieldIfUnsound() {
	_, h := l.shared()
	if flaw := h.flaw(); flaw != "" && l.handover == nil {
		if to, found := l.successor(); found {
			l.beginHandover(to, EventRole, flaw)
		}
	}
	l.yieldIfLow(h.free)
	l.yieldAfterRefusal(h.free)
	l.yieldToRepair()
	l.warnOfSoleDamage()
}

// flaw returns why the store should not lead, or "".
func (h holding) flaw() string {
	switch {
	case h.damaged > 0:
		return "it has damaged partitions"
	case h.trouble != "":
		return "it waits for " + h.trouble
	case h.state == StateCopying:
		return "it copies the store"
	}
	return ""
}

func (l *loop) moveHandover() {
	h := l.handover
	if h == nil {
		return
	}
	switch s := l.raft.BasicStatus(); {
	case s.Lead == h.to.Replica:
		l.endHandover(nil)
	case s.Lead != 0 && s.Lead != l.state.Replica:
		l.endHandover(fmt.Errorf("%w: another node than %d was elected; try again", ErrRefused, h.to.Node))
	case l.now.After(h.until) && s.LeadTransferee == 0:
		l.endHandover(fmt.Errorf("%w: node %d has not taken the lead within %v", ErrRefused, h.to.Node, handoverTimeout))
	case s.RaftState != raft.StateLeader || s.LeadTransferee != 0 && !l.leaving:
	case !l.canSucceed(h.to) && !(h.standIn && l.canStandIn(h.to)):
		l.endHandover(fmt.Errorf("%w: node %d has left while the lead was handed to it", ErrRefused, h.to.Node))
	case l.term == nil:
		l.raft.TransferLeader(h.to.Replica)
	}
}

func (l *loop) endHandover(err error) {
	if l.handover != nil {
		l.handover.finish(err)
		l.handover = nil
	}
}
