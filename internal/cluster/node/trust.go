package node

import (
	"maps"
	"slices"
	"time"

	"github.com/oncelog/oncelog/internal/cluster/protocol"
)

// A node trusts the addresses of the members. It also trusts the addresses in its own list, because it may
// not know the present members yet. That ends for good when it has seen, under a leader, that no member is
// at such an address: the list of a node is rarely corrected after another node has been removed.

// farewell is how long an address stays trusted after its node was removed. In that time the node gets the
// answer to its own removal, and learns that it must stop.
const farewell = 2 * time.Second

// trust has the time at which each trusted address was last known to be that of a node.
type trust map[string]time.Time

// updateTrust passes the trusted addresses to the transport if they have changed.
func (l *loop) updateTrust() {
	changed := false
	renew := func(address string) {
		_, known := l.trust[address]
		l.trust[address], changed = l.now, changed || !known
	}
	for _, m := range l.contacts.newest.List {
		renew(m.Address)
	}
	for _, m := range l.report.listed.List {
		if !slices.Contains(l.state.Dismissed, m.Address) {
			renew(m.Address)
		}
	}
	for address, at := range l.trust {
		if l.now.Sub(at) > farewell {
			delete(l.trust, address)
			changed = true
		}
	}
	if changed {
		l.o.Transport.Trust(slices.Sorted(maps.Keys(l.trust)))
	}
}

// dismiss records the addresses in the node's list at which there is no member.
func (l *loop) dismiss() error {
	if !l.knowsPresentMembers() {
		return nil
	}
	var dismissed []string
	for _, m := range l.report.listed.List {
		if _, taken := l.state.Members.ByAddress(m.Address); !taken && (slices.Contains(l.state.Dismissed, m.Address) || l.isObsolete(m)) {
			dismissed = append(dismissed, m.Address)
		}
	}
	if slices.Equal(dismissed, l.state.Dismissed) {
		return nil
	}
	l.state.Dismissed = dismissed
	return l.trySave()
}

// isObsolete reports whether an entry of the node's list, whose address no member has, is out of date. It
// is not if the member has moved there and the cluster has not recorded that yet.
func (l *loop) isObsolete(listed protocol.Member) bool {
	m, known := l.state.Members.ByNode(listed.Node)
	g := l.contacts.answer(m.Address, l.now)
	return !known || l.isOurs(g) && g.Node == m.Node
}

// knowsPresentMembers reports whether the node has saved the same members as the leader.
func (l *loop) knowsPresentMembers() bool {
	leader, found := l.state.Members.ByReplica(l.soft.Lead)
	g := l.replicaOf(leader)
	return l.leads() || found && g != nil && g.Leads && g.Members.Index == l.state.Members.Index
}
