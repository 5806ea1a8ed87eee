package membership

import (
	"cmp"
	"slices"
	"time"
)

// Join is a JoinGroup request.
type Join struct {
	To                   any
	MemberID, InstanceID string // "": none
	NewID                string // for a caller without an id
	ClientID, ClientHost string
	Session, Rebalance   time.Duration
	ProtocolType         string
	Protocols            []Protocol
	NeedsID              bool // since version 4 a dynamic member gets its id before it joins
	SkipsAssignment      bool // since version 9 a leader can be asked not to assign
	// HasOffsets is set if a group without records of its own has committed offsets, and so is an empty classic group.
	// It matters only with a MemberID.
	HasOffsets bool
}

// Joined answers a Join.
type Joined struct {
	Code                   Code
	Generation             int32
	ProtocolType, Protocol string
	Leader, MemberID       string
	Members                []JoinedMember // for the leader
	SkipAssignment         bool
}

// JoinedMember is a member whose partitions the leader assigns.
type JoinedMember struct {
	MemberID, InstanceID string
	Metadata             []byte
}

func (j Joined) Failed(code Code) Body {
	return Joined{Code: code, Generation: -1, MemberID: j.MemberID}
}

func (g *Group) refuseJoin(e *Join, code Code) {
	g.answer(e.To, Joined{Code: code, Generation: -1, MemberID: e.MemberID})
}

func (e *Join) step(g *Group) {
	e.Protocols = distinct(e.Protocols)
	switch {
	case g.Name == "" || tooLong(g.Name):
		g.refuseJoin(e, InvalidGroupID)
	case e.Session < g.env.Config.SessionMin || e.Session > g.env.Config.SessionMax:
		g.refuseJoin(e, InvalidSessionTimeout)
	case tooLong(e.MemberID, e.NewID, e.InstanceID, e.ClientID):
		g.refuseJoin(e, InvalidRequest)
	case g.refusesConsumers(), tooLong(e.ProtocolType), slices.ContainsFunc(e.Protocols, func(p Protocol) bool { return tooLong(p.Name) }):
		g.refuseJoin(e, InconsistentProtocol)
	case g.consumer != nil && len(g.consumer.members) > 0:
		g.joinConsumer(e)
	default:
		g.joinClassic(e)
	}
}

func (g *Group) joinClassic(e *Join) {
	c := g.classic
	if c == nil && e.MemberID != "" {
		// For Kafka a group with only offsets exists and is empty, so the protocol is checked before the member id.
		code := UnknownMemberID
		if e.HasOffsets && !new(classic).supports(e.ProtocolType, e.Protocols) {
			code = InconsistentProtocol
		}
		g.refuseJoin(e, code)
		return
	}
	if code := g.admit(e.bytes(c)); code != OK {
		g.refuseJoin(e, code)
		return
	}
	if c == nil {
		c = g.createClassic()
	}
	switch {
	case !c.accepts(e.MemberID, g.env.Config):
		g.refuseJoin(e, GroupMaxSizeReached)
	case !c.supports(e.ProtocolType, e.Protocols):
		g.refuseJoin(e, InconsistentProtocol)
	case e.MemberID != "" && !c.expects(e.MemberID):
		g.joinAgain(e)
	case e.MemberID != "" && c.static(e.InstanceID) != nil:
		g.refuseJoin(e, FencedInstanceID)
	case e.MemberID != "":
		g.addClassic(e, e.MemberID)
	case c.static(e.InstanceID) != nil:
		g.replaceStatic(e, c.static(e.InstanceID))
	case e.InstanceID == "" && e.NeedsID:
		g.limitPending()
		c.expect(e.NewID, e.Session)
		g.set(TimerSession, e.NewID, e.Session)
		g.answer(e.To, Joined{Code: MemberIDRequired, Generation: -1, MemberID: e.NewID})
	default:
		g.addClassic(e, e.NewID)
	}
}

// bytes returns what the member takes in memory before and after the request. The group may be
// nil.
func (e *Join) bytes(c *classic) (before, after int) {
	next := classicMember{id: cmp.Or(e.MemberID, e.NewID), instance: e.InstanceID, clientID: e.ClientID, clientHost: e.ClientHost, protocols: e.Protocols}
	if c != nil {
		if m := cmp.Or(c.members[e.MemberID], c.static(e.InstanceID)); m != nil {
			before, next.assignment = m.bytes(), m.assignment
		}
	}
	return before, next.bytes()
}

// createClassic makes the group a classic one, and stores that. A group that had KIP-848
// members goes on from its epoch, so that a commit of a former member is recognised.
func (g *Group) createClassic() *classic {
	generation := int32(0)
	if g.consumer != nil {
		generation = g.consumer.epoch
		g.deleteConsumer()
	}
	g.write(Record{Key{Type: TypeClassic}, &ClassicGroup{Generation: generation, Changed: g.env.Now}})
	return g.classic
}

// accepts reports whether the group has a place for a member.
func (c *classic) accepts(id string, config *Config) bool {
	m := c.members[id]
	if c.state != Preparing {
		return m != nil || !config.full(len(c.members))
	}
	return m != nil && m.join != nil || !config.full(c.waiting)
}

// addClassic adds a member, which starts a rebalance.
func (g *Group) addClassic(e *Join, id string) {
	c := g.classic
	if len(c.members) == 0 {
		c.protocolType = e.ProtocolType
	}
	if c.leader == "" {
		c.leader = id
	}
	m := &classicMember{id: id, instance: e.InstanceID, isNew: true}
	c.add(m)
	c.forget(id)
	c.grown = true
	g.set(TimerSession, id, newMemberTimeout)
	g.park(m, e)
	g.rebalance()
}

// park notes a JoinGroup of a member, which is answered at the end of the join phase.
func (g *Group) park(m *classicMember, e *Join) {
	if m.join != nil { // sent again over another connection
		g.refuseJoin(m.join, RebalanceInProgress)
	}
	g.classic.change(m, func() {
		m.join, e.ProtocolType = e, g.classic.protocolType // the same text, kept once
		m.clientID, m.clientHost = e.ClientID, e.ClientHost
		m.session, m.rebalance, m.protocols = e.Session, e.Rebalance, e.Protocols
		m.isBare = false
	})
	if !m.isNew {
		g.set(TimerSession, m.id, m.session)
	}
}

// joinAgain is the JoinGroup of a member.
func (g *Group) joinAgain(e *Join) {
	c := g.classic
	if code := c.check(e.MemberID, e.InstanceID); code != OK {
		g.refuseJoin(e, code)
		return
	}
	m := c.members[e.MemberID]
	// A member that changes nothing lost an earlier answer. The leader of a stable group asks
	// for a rebalance this way.
	if m.matches(e.Protocols) && (c.state == Completing || c.state == Stable && c.leader != m.id) {
		g.set(TimerSession, m.id, m.session)
		g.answer(e.To, c.joinedAs(m))
		return
	}
	g.park(m, e)
	g.rebalance()
}

// joinedAs returns the answer to the JoinGroup of a member in the current generation.
func (c *classic) joinedAs(m *classicMember) Joined {
	a := Joined{Generation: c.generation, ProtocolType: c.protocolType, Protocol: c.protocol, Leader: c.leader, MemberID: m.id}
	if c.leader == m.id {
		for _, o := range c.sorted() {
			a.Members = append(a.Members, JoinedMember{o.id, o.instance, o.metadata(c.protocol)})
		}
	}
	return a
}
