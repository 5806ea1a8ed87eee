package membership

import (
	"time"

	"github.com/oncelog/oncelog/internal/store/grouprecord"
)

// ClassicGroup is the record of a classic group.
type ClassicGroup struct {
	ProtocolType, Protocol string
	Generation             int32
	Leader                 string    // "" with members: the record has no subscriptions and assignments
	Changed                time.Time // of the state
	Members                []ClassicMember
}

// ClassicMember is a member in the record of a classic group.
type ClassicMember struct {
	ID, Instance             string
	ClientID, ClientHost     string
	Rebalance, Session       time.Duration
	Subscription, Assignment []byte
}

func (c *ClassicGroup) encode() []byte {
	v := grouprecord.Classic{
		ProtocolType: c.ProtocolType, Generation: c.Generation, StateMs: c.Changed.UnixMilli(),
		Protocol: grouprecord.Nullable(c.Protocol), Leader: grouprecord.Nullable(c.Leader),
		Members: make([]grouprecord.ClassicMember, len(c.Members)),
	}
	for i, m := range c.Members {
		v.Members[i] = grouprecord.ClassicMember{
			ID: m.ID, Instance: grouprecord.Nullable(m.Instance), ClientID: m.ClientID, ClientHost: m.ClientHost,
			RebalanceTimeoutMs: int32(m.Rebalance.Milliseconds()), SessionTimeoutMs: int32(m.Session.Milliseconds()),
			Subscription: m.Subscription, Assignment: m.Assignment,
		}
	}
	return grouprecord.AppendClassic(nil, &v)
}

func decodeClassic(b []byte) (Value, error) {
	v, err := grouprecord.ReadClassic(b)
	if err != nil {
		return nil, err
	}
	c := &ClassicGroup{
		ProtocolType: v.ProtocolType, Generation: v.Generation, Changed: time.UnixMilli(v.StateMs),
		Protocol: grouprecord.Text(v.Protocol), Leader: grouprecord.Text(v.Leader),
	}
	for _, m := range v.Members {
		if m.RebalanceTimeoutMs < 0 {
			m.RebalanceTimeoutMs = m.SessionTimeoutMs
		}
		c.Members = append(c.Members, ClassicMember{
			ID: m.ID, Instance: grouprecord.Text(m.Instance), ClientID: m.ClientID, ClientHost: m.ClientHost,
			Rebalance: milliseconds(m.RebalanceTimeoutMs), Session: milliseconds(m.SessionTimeoutMs),
			Subscription: m.Subscription, Assignment: m.Assignment,
		})
	}
	return c, nil
}

// storeClassic writes the record of the group.
func (g *Group) storeClassic() {
	c := g.classic
	v := &ClassicGroup{ProtocolType: c.protocolType, Generation: c.generation, Protocol: c.protocol, Leader: c.leader, Changed: c.changed}
	for _, m := range c.sorted() {
		v.Members = append(v.Members, ClassicMember{
			ID: m.id, Instance: m.instance, ClientID: m.clientID, ClientHost: m.clientHost,
			Rebalance: m.rebalance, Session: m.session, Subscription: m.metadata(c.protocol), Assignment: m.assignment,
		})
	}
	v.shrink(g.batchLeft() - g.keyBytes(""))
	g.out.Records = append(g.out.Records, Record{Key{Type: TypeClassic}, v})
}

// What the record of a classic group, and each member in it, takes beside texts and bytes.
const (
	classicHeadBytes   = 24
	classicMemberBytes = 24
)

func (m *ClassicMember) bytes() int {
	return classicMemberBytes + len(m.ID) + len(m.Instance) + len(m.ClientID) + len(m.ClientHost) + len(m.Subscription) + len(m.Assignment)
}

// shrink makes the record fit into so many bytes. If it is larger, it loses the leader, the
// subscriptions and the assignments, and then the members that are still too many. The group
// goes on in memory. When it is loaded from such a record, its members join again.
func (c *ClassicGroup) shrink(most int) {
	most -= classicHeadBytes + len(c.ProtocolType) + len(c.Protocol)
	whole := len(c.Leader)
	for i := range c.Members {
		whole += c.Members[i].bytes()
	}
	if whole <= most {
		return
	}
	c.Leader = ""
	for i := range c.Members {
		m := &c.Members[i]
		m.Subscription, m.Assignment = nil, nil
		if most -= m.bytes(); most < 0 {
			c.Members = c.Members[:i]
			return
		}
	}
}

// applyClassic makes the group what its record says. Until its members join again, it supports
// the chosen protocol only, since the record has no other.
func (g *Group) applyClassic(r Record) (undo func()) {
	before := g.classic
	g.classic = nil
	if v, ok := r.Value.(*ClassicGroup); ok {
		c := newClassic()
		c.protocolType, c.protocol, c.generation, c.leader, c.changed = v.ProtocolType, v.Protocol, v.Generation, v.Leader, v.Changed
		for i := range v.Members {
			m := &v.Members[i]
			c.add(&classicMember{
				id: m.ID, instance: m.Instance, clientID: m.ClientID, clientHost: m.ClientHost, rebalance: m.Rebalance, session: m.Session,
				protocols: []Protocol{{v.Protocol, m.Subscription}}, assignment: m.Assignment, synced: true, isBare: v.Leader == "",
			})
			c.state = Stable
		}
		g.classic = c
	}
	return func() {
		if g.classic != nil {
			for _, m := range g.classic.sorted() {
				g.unpark(m, CoordinatorNotAvailable)
			}
		}
		g.classic = before
	}
}
