package node

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"regexp"
	"slices"
	"time"

	"github.com/oncelog/oncelog/internal/cluster/protocol"
)

// contactTimeout is how long a node counts as alive, or as caught up.
const contactTimeout = 2 * time.Second

// contacts is what the node knows of the addresses that it greets.
type contacts struct {
	byAddress map[string]*contact
	addresses []string         // sorted
	newest    protocol.Members // of all that this node or another one of its cluster has shown
	// Of a node without a cluster.
	inviter *protocol.Greeting // the last greeting from a cluster that has this node's number at this node's address
	caller  contact            // the last greeting from any cluster
	allHere time.Time          // since when all listed nodes have been answering, without a cluster
}

// contact is an address, and what answers there.
type contact struct {
	said  *protocol.Greeting // nil: nothing has ever answered
	heard time.Time          // when the loop of that node was last seen to run
	err   error              // of the last greeting or the connection

	movedAt time.Time // when that node last returned, or reported that it needs other entries than before
}

// neverHeard stands for the contact of a member that has not answered since startup.
var neverHeard = &contact{said: &protocol.Greeting{}}

var (
	errNotAsked = errors.New("it has not answered yet")
	errHungUp   = errors.New("it has closed the connection")
	errSilent   = fmt.Errorf("it has not answered for %v", contactTimeout)
)

// whyAbsent returns why no node is alive at an address, or nil.
func (c *contacts) whyAbsent(address string, now time.Time) error {
	switch x := c.byAddress[address]; {
	case x == nil:
		return errNotAsked
	case x.err != nil:
		return x.err
	case now.Sub(x.heard) > contactTimeout:
		return errSilent
	}
	return nil
}

// answer returns the greeting of the node that is alive at an address, or nil.
func (c *contacts) answer(address string, now time.Time) *protocol.Greeting {
	if c.whyAbsent(address, now) != nil {
		return nil
	}
	return c.byAddress[address].said
}

// doubtPredecessors waits for a new answer from each address at which a replica has been admitted since another one
// answered. That answer may be from the replica that was replaced. As the leader, this node would take it for the loss
// of the new replica, and would make a sound voter give up its Raft log.
func (c *contacts) doubtPredecessors(old, members protocol.Members) {
	for _, m := range members.List {
		_, wasMember := old.ByReplica(m.Replica)
		isAdmitted := m.Replica != 0 && !wasMember
		x := c.byAddress[m.Address]
		if isAdmitted && x != nil && x.err == nil && x.said.Replica != m.Replica {
			x.err = errNotAsked
		}
	}
}

// update takes a greeting of the node at the address, unless it has a later one.
func (x *contact) update(g *protocol.Greeting, now time.Time) {
	if x.said == nil || x.said.Started != g.Started || x.said.Serial < g.Serial {
		if now.Sub(x.heard) > contactTimeout || x.said.Needs != g.Needs {
			x.movedAt = now
		}
		x.said, x.heard = g, now
	}
}

// greetAll greets the listed nodes and the members.
func (l *loop) greetAll() {
	c, wanted := &l.contacts, map[string]bool{}
	for _, m := range slices.Concat(l.report.listed.List, l.state.Members.List, c.newest.List) {
		wanted[m.Address] = true
	}
	delete(wanted, l.o.Peers[l.o.Node])
	for _, address := range c.addresses {
		if !wanted[address] {
			l.o.Transport.Forget(address)
			delete(c.byAddress, address)
		}
	}
	c.addresses = slices.Sorted(maps.Keys(wanted))
	for _, address := range c.addresses {
		if c.byAddress[address] == nil {
			c.byAddress[address] = &contact{err: errNotAsked}
		}
		l.o.Transport.Greet(address, *l.greeting.Load())
	}
}

// answered takes the outcome of a greeting. Only an answer shows which node has an address.
func (l *loop) answered(address string, g *protocol.Greeting, err error) {
	x := l.contacts.byAddress[address]
	if _, trusted := l.trust[address]; x == nil || !trusted {
		return
	}
	l.retireIfSucceeded(address, g, err)
	if (x.err == nil) != (err == nil) {
		l.touch()
	}
	if err != nil {
		x.err = errors.New(localAddress.ReplaceAllString(err.Error(), ""))
		return
	}
	x.err = nil
	l.hear(x, g)
}

// localAddress matches the local address in a network error, such as "read tcp LOCAL->REMOTE: …".
// Its port differs for each connection. If the reason for a wait contained the port, every new
// connection would look like a new reason, and would be logged.
var localAddress = regexp.MustCompile(`\S+:\d+->`)

// greeted takes the greeting of another node.
func (l *loop) greeted(g *protocol.Greeting) {
	if err := l.misfit(g); err != nil {
		l.warn(EventStranger, fmt.Sprintf("node %d refuses the node at %q: %v", l.o.Node, g.Address, err))
	}
	if me, listed := g.Members.ByNode(l.o.Node); listed && me.Address == l.o.Peers[l.o.Node] {
		l.contacts.inviter = g
	}
	if g.Founding != (protocol.Founding{}) {
		l.contacts.caller = contact{said: g, heard: l.now}
	}
	for _, address := range l.contacts.addresses {
		if x := l.contacts.byAddress[address]; x.said != nil && x.said.Started == g.Started && x.said.Node == g.Node {
			l.hear(x, g)
			return
		}
	}
	l.learn(g)
}

func (l *loop) hear(x *contact, g *protocol.Greeting) {
	if old := x.said; old == nil || old.State != g.State || old.Leads != g.Leads || old.Members.Index != g.Members.Index || !slices.Equal(old.InSync, g.InSync) {
		l.touch()
	}
	old := x.said
	x.update(g, l.now)
	if l.isOurs(x.said) {
		l.gain.hear(old, x.said)
	}
	l.learn(g)
}

// learn takes the members from a greeting, if they are newer than any before.
func (l *loop) learn(g *protocol.Greeting) {
	if l.isOurs(g) && g.Members.Index > l.contacts.newest.Index {
		l.contacts.newest = g.Members
	}
}

func (l *loop) isOurs(g *protocol.Greeting) bool {
	return g != nil && g.Founding == l.state.Founding && g.Founding != protocol.Founding{}
}

func (l *loop) lost(address string) {
	x := l.contacts.byAddress[address]
	if x == nil {
		return
	}
	if lead := l.soft.Lead; lead != 0 && !l.isLeader() && l.route(lead) == address {
		l.suspectLeader(address)
	}
	x.err = errHungUp
	l.touch()
}

// route returns the address of a replica, or "". That is the recorded one, unless the replica
// answers at another one only.
func (l *loop) route(replica uint64) string {
	c := &l.contacts
	m, _ := c.newest.ByReplica(replica)
	has := func(address string) bool {
		g := c.answer(address, l.now)
		return l.isOurs(g) && g.Replica == replica
	}
	if !has(m.Address) {
		if i := slices.IndexFunc(c.addresses, has); i >= 0 {
			return c.addresses[i]
		}
	}
	return m.Address
}

func (l *loop) addressOf(m protocol.Member) string { return cmp.Or(l.route(m.Replica), m.Address) }

// contactOf returns what a member has last said, also if it is not alive, and else nil.
func (l *loop) contactOf(m protocol.Member) (x *contact, alive bool) {
	address := l.addressOf(m)
	x = l.contacts.byAddress[address]
	if x == nil || x.said == nil || x.said.Node != m.Node || x.said.Founding != l.state.Founding && x.said.Founding != (protocol.Founding{}) {
		return nil, false
	}
	return x, l.contacts.whyAbsent(address, l.now) == nil
}

// replicaOf returns the greeting of a member if its recorded replica is alive, and else nil.
func (l *loop) replicaOf(m protocol.Member) *protocol.Greeting {
	if x, alive := l.contactOf(m); alive && x.said.Replica == m.Replica {
		return x.said
	}
	return nil
}

// neededBy returns the index up to which some of the other members need no entries. A member that has never
// answered needs all of them.
func (l *loop) neededBy(counts func(protocol.Member, *contact) bool) uint64 {
	needs := uint64(math.MaxUint64)
	for _, m := range l.state.Members.List {
		x, _ := l.contactOf(m)
		if x == nil {
			x = neverHeard
		}
		if m.Node != l.o.Node && m.Replica != 0 && counts(m, x) {
			needs = min(needs, x.said.Needs)
		}
	}
	return needs
}
