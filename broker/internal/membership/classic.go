package membership

import (
	"container/list"
	"slices"
	"time"
)

// State is the state of a group, by Kafka's name.
type State string

// The states. The last two are those of KIP-848 groups only.
const (
	Empty       State = "Empty"
	Preparing   State = "PreparingRebalance"
	Completing  State = "CompletingRebalance"
	Stable      State = "Stable"
	Dead        State = "Dead"
	Assigning   State = "Assigning"
	Reconciling State = "Reconciling"
)

// classic is a group of the classic protocol.
type classic struct {
	memberSet
	state        State
	changed      time.Time // when the group became what its record says
	generation   int32
	protocolType string
	protocol     string // chosen for the generation
	leader       string // "": none
	void         bool   // a rebalance began before the leader assigned: the assignments are of an earlier generation
	restored     bool   // loaded from the log, which lacks a generation whose SyncGroup did not come in time

	// While state is Preparing:
	initial   bool          // the group was empty: the initial delay ends the phase
	grown     bool          // a member joined since the delay began
	delay     time.Duration // that is running
	remaining time.Duration // by which the delay may be extended
}

// classicMember is a member of a classic group. The memberSet changes the fields that it counts: the
// texts, protocols, assignment and join.
type classicMember struct {
	id, instance         string // instance "": a dynamic member
	clientID, clientHost string
	session, rebalance   time.Duration
	protocols            []Protocol
	assignment           []byte
	place                *list.Element // in the order of joining

	isNew  bool  // its first JoinGroup is parked
	isBare bool  // its record was too large for its subscription, and it has not joined since
	synced bool  // it sent a SyncGroup in this generation
	join   *Join // parked
	sync   *Sync // parked
}

// Protocol is a way to assign partitions that a member supports.
type Protocol struct {
	Name     string
	Metadata []byte
}

func newClassic() *classic {
	c := &classic{state: Empty}
	c.init()
	return c
}

// check returns the code for a request of a member that is not one.
func (c *classic) check(id, instance string) Code {
	if instance != "" {
		m := c.static(instance)
		if m == nil {
			return UnknownMemberID
		}
		if m.id != id {
			return FencedInstanceID
		}
	}
	if c.members[id] == nil {
		return UnknownMemberID
	}
	return OK
}

// supports reports whether a member with these protocols can join.
func (c *classic) supports(protocolType string, protocols []Protocol) bool {
	if len(c.members) == 0 {
		return protocolType != "" && len(protocols) > 0
	}
	return protocolType == c.protocolType && c.support.first(protocols, len(c.members)) >= 0
}

// vote returns the protocol that most members prefer among those that all support. In a tie it
// is the one that was named first.
func (c *classic) vote() string {
	votes, best := map[string]int{}, ""
	for _, m := range c.sorted() {
		i := c.support.first(m.protocols, len(c.members))
		if i < 0 {
			continue
		}
		name := m.protocols[i].Name
		if votes[name]++; best == "" {
			best = name
		}
	}
	for _, m := range c.sorted() {
		for _, p := range m.protocols {
			if votes[p.Name] > votes[best] {
				best = p.Name
			}
		}
	}
	return best
}

// rebalanceTimeout returns the largest of all members.
func (c *classic) rebalanceTimeout() time.Duration {
	longest := time.Duration(0)
	for _, m := range c.members {
		longest = max(longest, m.rebalance)
	}
	return longest
}

// elect chooses a leader that has joined, and reports whether there is one.
func (c *classic) elect() bool {
	if m := c.members[c.leader]; m != nil && m.join != nil {
		return true
	}
	for _, m := range c.sorted() {
		if m.join != nil {
			c.leader = m.id
			return true
		}
	}
	return false
}

// metadata returns what a member says for the chosen protocol.
func (m *classicMember) metadata(protocol string) []byte {
	for _, p := range m.protocols {
		if p.Name == protocol {
			return p.Metadata
		}
	}
	return nil
}

// matches reports whether a member joins with the protocols it had.
func (m *classicMember) matches(protocols []Protocol) bool {
	return slices.EqualFunc(m.protocols, protocols, func(a, b Protocol) bool {
		return a.Name == b.Name && string(a.Metadata) == string(b.Metadata)
	})
}
