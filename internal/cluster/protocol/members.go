package protocol

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
)

// Limits of Members, with which they fit into a greeting and into the node file.
const (
	MembersMax      = 9
	AddressBytesMax = 262 // a host name and a port
	PredecessorsMax = 4
)

// Founding identifies a cluster. It is zero for a node that belongs to none.
type Founding = [16]byte

// Member is a node as the cluster records it.
type Member struct {
	Node    int32  `json:"node"`
	Address string `json:"address"`
	// Replica is the Raft id of the present life of the node's directory; 0 until it has joined.
	Replica uint64 `json:"replica,omitempty"`
	Voter   bool   `json:"voter,omitempty"`
	Standby bool   `json:"standby,omitempty"` // it gets only committed entries, and no vote by itself
	// CompactsTo is set while a former standby joins. It gets its vote once it has compacted its partitions up to
	// this entry.
	CompactsTo uint64 `json:"compactsTo,omitempty"`
}

// Members is the replicated state of the cluster itself. Every change of it is an entry that has
// the whole new value. A value is not changed once it is shared.
// Raft's snapshot and oncelog.node therefore hold the same value, with the addresses and the feature level.
type Members struct {
	Index uint64   `json:"index"` // of the entry that made this value; 0: the members are unknown
	List  []Member `json:"list"`  // ordered by Node
	Level int      `json:"level"` // the feature level
	// Forming is set while an empty founder waits for all members to vote, and serves nothing.
	Forming bool `json:"forming,omitempty"`
	// Predecessors has the clusters from which this one has taken over in a failover, the newest first.
	Predecessors []Founding `json:"predecessors,omitempty"`
}

// ByNode returns the member with a number.
func (m Members) ByNode(node int32) (Member, bool) {
	return m.find(func(x Member) bool { return x.Node == node })
}

// ByReplica returns the member with a Raft id.
func (m Members) ByReplica(replica uint64) (Member, bool) {
	return m.find(func(x Member) bool { return x.Replica == replica && replica != 0 })
}

// ByAddress returns the member with an address.
func (m Members) ByAddress(address string) (Member, bool) {
	return m.find(func(x Member) bool { return x.Address == address })
}

func (m Members) find(match func(Member) bool) (Member, bool) {
	if i := slices.IndexFunc(m.List, match); i >= 0 {
		return m.List[i], true
	}
	return Member{}, false
}

// Replicas returns the Raft ids of the voters and of the learners.
func (m Members) Replicas() (voters, learners []uint64) {
	for _, x := range m.List {
		if x.Voter {
			voters = append(voters, x.Replica)
		} else if x.Replica != 0 {
			learners = append(learners, x.Replica)
		}
	}
	return voters, learners
}

// HasStandby reports whether some member is a standby.
func (m Members) HasStandby() bool {
	_, found := m.find(func(x Member) bool { return x.Standby })
	return found
}

// IsSoleVoter reports whether a replica is the only one that votes.
func (m Members) IsSoleVoter(replica uint64) bool {
	own, _ := m.ByReplica(replica)
	_, hasOther := m.find(func(x Member) bool { return x.Voter && x.Replica != replica })
	return own.Voter && !hasOther
}

// Majority returns the number of voters that commit an entry.
func (m Members) Majority() int {
	voters, _ := m.Replicas()
	return len(voters)/2 + 1
}

// With returns a copy in which x is added, or replaces the member with its number.
func (m Members) With(x Member) Members {
	m = m.Without(x.Node)
	m.List = append(m.List, x)
	slices.SortFunc(m.List, func(a, b Member) int { return cmp.Compare(a.Node, b.Node) })
	return m
}

// Without returns a copy without a node.
func (m Members) Without(node int32) Members {
	m.List = slices.DeleteFunc(slices.Clone(m.List), func(x Member) bool { return x.Node == node })
	return m
}

// Check returns an error if no cluster can have these members.
func (m Members) Check() error {
	if len(m.List) > MembersMax {
		return fmt.Errorf("%d nodes, a cluster has at most %d", len(m.List), MembersMax)
	}
	for i, x := range m.List {
		switch {
		case x.Node < 0:
			return fmt.Errorf("node %d: the number must not be negative", x.Node)
		case x.Address == "" || len(x.Address) > AddressBytesMax:
			return fmt.Errorf("node %d: the address must have 1 to %d bytes", x.Node, AddressBytesMax)
		case x.Voter && x.Standby:
			return fmt.Errorf("node %d: a standby with a vote", x.Node)
		case x.Voter && x.Replica == 0:
			return fmt.Errorf("node %d: a voter without a replica", x.Node)
		case i > 0 && m.List[i-1].Node >= x.Node:
			return errors.New("the nodes are not in order")
		}
		if first, _ := m.ByAddress(x.Address); first.Node != x.Node {
			return fmt.Errorf("nodes %d and %d have the same address %s", first.Node, x.Node, x.Address)
		}
		if first, found := m.ByReplica(x.Replica); found && first.Node != x.Node {
			return fmt.Errorf("nodes %d and %d have the same replica", first.Node, x.Node)
		}
	}
	return nil
}

// String returns the list as --cluster takes it.
func (m Members) String() string {
	var b []byte
	for i, x := range m.List {
		if i > 0 {
			b = append(b, ',')
		}
		b = fmt.Appendf(b, "%d=%s", x.Node, x.Address)
	}
	return string(b)
}
