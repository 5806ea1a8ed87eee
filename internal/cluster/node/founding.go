package node

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/oncelog/oncelog/internal/cluster/nodefile"
	"github.com/oncelog/oncelog/internal/cluster/protocol"
)

// plainStore is what the directory of a node without a cluster has.
type plainStore struct {
	topics   int
	epochMax int32
	checked  bool // see preparation
}

const (
	// foundingDelay is how long all listed nodes must have been without a cluster before one is founded. Their
	// list may be older than the members of an existing cluster, which need that time to greet them.
	foundingDelay = time.Second
	// callerTimeout is how long the greeting of a cluster that does not have this node prevents a founding.
	callerTimeout = 10 * time.Second
)

// discover joins the cluster that greets this node as a member, or that a listed node belongs to. Only if
// all listed nodes answer, and no cluster has contacted any of them, it founds one, or waits for the node
// that does.
//
// If two new nodes disagree, the later one stops, because neither can know which list is right.
func (l *loop) discover() error {
	allHere := cmp.Or(l.contacts.allHere, l.now)
	l.contacts.allHere = time.Time{}
	var member *protocol.Greeting             // the one that knows the newest members
	var others, enrolled []*protocol.Greeting // without and with a cluster
	var reasons []string
	for _, m := range l.report.listed.List {
		if m.Node == l.o.Node {
			continue
		}
		switch g := l.contacts.answer(m.Address, l.now); {
		case g == nil:
			reasons = append(reasons, l.absence(m))
		case g.Founding == protocol.Founding{}:
			if others = append(others, g); g.Called != "" {
				reasons = append(reasons, describeCall(g.Called, g.Node))
			}
		default:
			enrolled = append(enrolled, g)
			if member == nil || member.Members.Index < g.Members.Index {
				member = g
			}
		}
	}
	// The cluster that has this node comes first. Of one cluster, the newest members count.
	if inviter := l.contacts.inviter; inviter != nil && (member == nil || member.Founding != inviter.Founding || member.Members.Index < inviter.Members.Index) {
		member = inviter
	}
	if member != nil && l.plain.topics > 0 {
		return l.keepTopics(append(enrolled, member))
	}
	if member != nil {
		return l.join(member, others, reasons)
	}
	if called := l.calledFrom(); called != "" {
		l.report.wanted = l.admission() + "; " + describeCall(called, l.o.Node)
		return nil
	}
	for _, g := range others {
		// Of two nodes that do not fit together, the one that was started later stops.
		if err := l.misfit(g); err != nil && (g.Started < l.started.UnixNano() || g.Started == l.started.UnixNano() && g.Replica < l.state.Replica) {
			return fmt.Errorf("%w: %w", ErrMisconfigured, err)
		} else if err != nil {
			reasons = append(reasons, err.Error())
		}
	}
	if len(reasons) > 0 {
		l.report.wanted = "all nodes, to found the cluster: " + strings.Join(reasons, "; ")
		return nil
	}
	if founder := l.founder(others); founder != l.o.Node {
		l.report.wanted = fmt.Sprintf("node %d, to found the cluster", founder)
		return nil
	}
	if l.contacts.allHere = allHere; l.now.Sub(allHere) < foundingDelay {
		l.report.wanted = "greetings of an existing cluster, before it founds a new one"
		return nil
	}
	return l.found(others)
}

// calledFrom returns the address of a node of an existing cluster that greets this node, or "".
func (l *loop) calledFrom() string {
	if c := l.contacts.caller; c.said != nil && l.now.Sub(c.heard) < callerTimeout {
		return c.said.Address
	}
	return ""
}

func describeCall(from string, node int32) string {
	return fmt.Sprintf("the node at %.300q, which belongs to a cluster, greets node %d; to found a new cluster, stop that node or correct its list of nodes", from, node)
}

// founder returns the node with topics, or else the lowest.
func (l *loop) founder(others []*protocol.Greeting) int32 {
	if l.plain.topics > 0 {
		return l.o.Node
	}
	if i := slices.IndexFunc(others, func(g *protocol.Greeting) bool { return g.Topics > 0 }); i >= 0 {
		return others[i].Node
	}
	return l.report.listed.List[0].Node
}

// misfit returns why the node of a greeting cannot be in one cluster with this one, or nil.
func (l *loop) misfit(g *protocol.Greeting) error {
	fresh, otherFresh := l.state.Founding == protocol.Founding{}, g.Founding == protocol.Founding{}
	recorded, known := l.contacts.newest.ByNode(g.Node)
	switch {
	case g.Started == l.started.UnixNano() && g.Replica == l.state.Replica: // this node, under another address
		return nil
	case slices.Contains(l.contacts.newest.Predecessors, g.Founding):
		return errors.New("it belongs to the cluster from which this one has taken over; stop it, and keep its directory")
	case !fresh && !otherFresh && g.Founding != l.state.Founding:
		return errors.New("it belongs to another cluster; correct its list of nodes, or stop it and move its directory aside, so that it joins this cluster")
	case g.Node == l.o.Node:
		return fmt.Errorf("the nodes at %q and %q both have the number %d; give each node its own", l.o.Peers[l.o.Node], g.Address, g.Node)
	case fresh && otherFresh && !slices.Equal(g.Listed.List, l.report.listed.List):
		return fmt.Errorf("node %d has the list %q, but node %d has %q; start all nodes with the same list", l.o.Node, l.report.listed, g.Node, g.Listed)
	case fresh && otherFresh && g.Topics > 0 && l.plain.topics > 0:
		return fmt.Errorf("the directories of nodes %d and %d both have topics, and only one store can become the cluster; move the directory of the other node aside, and keep it", l.o.Node, g.Node)
	case !fresh && otherFresh && g.Topics > 0 && isBlank(l.report.said):
		return fmt.Errorf("the directory of node %d has topics, and node %d has no data but belongs to an earlier cluster; "+
			"to found a new cluster with those topics, stop node %[2]d, move its directory aside, and start it again", g.Node, l.o.Node)
	case !fresh && otherFresh && g.Topics > 0:
		return fmt.Errorf("the directory of node %d has topics, which cannot be added to a cluster that exists; "+
			"keep that directory, because no other node may have its records", g.Node)
	case !fresh && otherFresh && known && recorded.Address != g.Address:
		return fmt.Errorf("its number %d belongs to the node at %s", g.Node, recorded.Address)
	}
	return nil
}

// found makes this node the only voter of a new cluster. Its preparation writes that down. The cluster has the
// highest feature level that this node and the others support.
func (l *loop) found(others []*protocol.Greeting) error {
	level := l.o.LevelMax
	for _, g := range others {
		level = min(level, max(g.LevelMax, 1))
	}
	members := l.report.listed.With(protocol.Member{Node: l.o.Node, Address: l.o.Peers[l.o.Node], Replica: l.state.Replica, Voter: true})
	members.Index, members.Level, members.Forming = 1, level, l.plain.topics == 0 && len(members.List) > 1
	term := uint64(max(l.plain.epochMax, 1)) // the first leader has the next one
	if term >= termMax/2 {
		return fmt.Errorf("%w: the store has the leader epoch %d, which leaves too few terms for a cluster", ErrMisconfigured, term)
	}
	l.state = nodefile.State{Node: l.o.Node, Replica: l.state.Replica, Term: term, Members: members, OriginIndex: 1, OriginTerm: term, Founds: true}
	_, _ = rand.Read(l.state.Founding[:]) // it never fails
	l.contacts.newest = members
	return nil
}

// isBlank reports whether a node has neither entries nor a store that has applied any.
func isBlank(g *protocol.Greeting) bool { return g.Applied == 0 && g.Last == 0 }

// keepTopics handles a node with topics that meets nodes of a cluster, which it cannot join. If none of them has
// data, it may have the only copy, and waits until they have left that cluster.
func (l *loop) keepTopics(enrolled []*protocol.Greeting) error {
	var blank []string
	for _, g := range enrolled {
		if !isBlank(g) {
			return fmt.Errorf("%w: the directory has topics, and node %d already belongs to a cluster that has data. "+
				"To found a new cluster with these topics, stop the other nodes and move their directories aside. "+
				"To join their cluster instead, move this directory aside and keep it, because no other node may have its records",
				ErrMisconfigured, g.Node)
		}
		if name := fmt.Sprintf("node %d", g.Node); !slices.Contains(blank, name) {
			blank = append(blank, name)
		}
	}
	l.report.wanted = "the nodes that have no data but belong to an earlier cluster: " + strings.Join(blank, ", ") +
		". Stop all of those, move their directories aside, and start them again. Keep the directory of this node, which has the topics"
	return nil
}

// join takes the id of the cluster of another node, if this node is one of its members. others are the nodes
// without a cluster.
func (l *loop) join(g *protocol.Greeting, others []*protocol.Greeting, reasons []string) error {
	me, listed := g.Members.ByNode(l.o.Node)
	switch {
	case g.Members.Index == 0:
		reasons = append(reasons, fmt.Sprintf("node %d belongs to the cluster, but has not got its data yet", g.Node))
		advice := fmt.Sprintf("; if no node has it any more, stop node %d, move its directory aside, and start it again", g.Node)
		if i := slices.IndexFunc(others, func(g *protocol.Greeting) bool { return g.Topics > 0 }); i >= 0 {
			advice += fmt.Sprintf(", so that node %d can found a cluster with its topics", others[i].Node)
		}
		l.report.wanted = "a node that has the cluster's data: " + strings.Join(reasons, "; ") + advice
		return nil
	case !listed:
		l.report.wanted = l.admission()
		return nil
	case me.Address != l.o.Peers[l.o.Node]:
		return l.numberTaken(me)
	}
	l.state.Founding, l.contacts.newest = g.Founding, g.Members
	l.event(EventJoined, "node %d joins the cluster %x of node %d", l.o.Node, g.Founding, g.Node)
	return nil
}

func (l *loop) admission() string {
	return fmt.Sprintf("`oncelog cluster add %d=%s`, with --standby if it must not vote: the cluster has no such member", l.o.Node, l.o.Peers[l.o.Node])
}
