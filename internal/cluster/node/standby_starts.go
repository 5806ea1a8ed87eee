package node

import (
	"slices"

	"github.com/oncelog/oncelog/internal/cluster/protocol"
	"github.com/oncelog/oncelog/internal/partition/quorum"
)

// No other voter notices if the disk of a sole voter is set back, as by a snapshot of its machine. It would give other
// entries the same indexes and terms, and its standby would mix the two histories.
//
// A sole voter therefore records a random token and its last index at each start, before it appends anything. A standby
// follows a new token only if the voter still knows the last one, and has since started with all that the standby has.
// The voter sends nothing to a standby that has not named its present token. The standby thus needs no filter of its own,
// and still answers requests for votes.

// startsMax is the number of starts that a sole voter remembers.
const startsMax = 64

// noteStart adds the start of this process to the state if the node is the only voter. It reports whether that state
// must be saved before the node appends.
func (l *loop) noteStart() bool {
	members := l.state.Members
	if l.start.Token != 0 || members.Level < quorum.LevelStandby || !members.IsSoleVoter(l.state.Replica) {
		return false
	}
	l.start = protocol.Start{Token: randomID(), Last: l.log.Tail()}
	kept := l.state.Starts[max(len(l.state.Starts)-startsMax+1, 0):]
	l.state.Starts = append(slices.Clone(kept), l.start)
	return true
}

// soleToken returns the token that a standby must follow to get anything from this node, or 0 if any will do.
func (l *loop) soleToken() uint64 {
	if l.state.Members.IsSoleVoter(l.state.Replica) {
		return l.start.Token
	}
	return 0
}

// accepts reports whether a standby may get entries or a copy from a node with some soleToken.
func accepts(f protocol.Following, token uint64) bool {
	return !f.Refuses && (token == 0 || f.Token == token)
}

// isFollowedBy reports whether a standby has last said that it takes the entries of this node.
func (l *loop) isFollowedBy(m protocol.Member) bool {
	x, _ := l.contactOf(m)
	if x == nil || x.said.Replica != m.Replica || x.said.Standby == nil {
		return false
	}
	return accepts(x.said.Standby.Follows, l.soleToken())
}

// followStarts runs at each tick. On a standby, it compares the starts of the other nodes with what the node has.
func (l *loop) followStarts() error {
	l.mu.Lock()
	store := l.opening
	l.mu.Unlock()
	if !l.isStandby() || store == nil {
		return nil
	}
	old := l.state.Follows
	for _, m := range l.contacts.newest.List {
		if g := l.replicaOf(m); g != nil && len(g.Starts) > 0 {
			l.state.Follows = l.following(g, store)
		}
	}
	if l.state.Follows == old {
		return nil
	}
	l.report.greet = true
	return l.save()
}

// following returns what a standby follows after it has seen the starts of a node.
func (l *loop) following(g *protocol.Greeting, store *opening) protocol.Following {
	old := l.state.Follows
	newest := protocol.Following{Replica: g.Replica, Token: g.Starts[len(g.Starts)-1].Token}
	switch {
	case g.Replica == old.Replica && newest.Token != old.Token:
		i := slices.IndexFunc(g.Starts, func(s protocol.Start) bool { return s.Token == old.Token })
		if i < 0 || max(l.log.Tail(), store.Applied(), store.Goal()) > g.Starts[i+1].Last {
			old.Refuses = true
			return old
		}
		return newest
	case !old.Refuses && g.Members.IsSoleVoter(g.Replica) && g.Members.Index >= l.state.Members.Index:
		return newest
	}
	return old
}
