package membership

import (
	"encoding/binary"
	"time"

	"github.com/oncelog/oncelog/internal/wire"
)

// Versions of the record of a classic group.
const (
	classicVersion         = 3 // that is written, as Kafka does
	classicVersionMax      = 4 // the newest that is read, the first with compact lengths
	classicVersionTime     = 2 // the first with the time of the state
	classicVersionTimeout  = 1 // the first with the rebalance timeouts of members
	classicVersionInstance = 3 // the first with instance ids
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

func appendLongNullable(dst []byte, s string) []byte {
	if s == "" {
		return append(dst, 0xff, 0xff)
	}
	return appendLong(dst, s)
}

func (c *ClassicGroup) append(dst []byte) []byte {
	dst = appendLong(dst, c.ProtocolType)
	dst = appendInt32(dst, c.Generation)
	dst = appendLongNullable(dst, c.Protocol)
	dst = appendLongNullable(dst, c.Leader)
	dst = appendInt64(dst, c.Changed.UnixMilli())
	dst = appendInt32(dst, int32(len(c.Members)))
	for i := range c.Members {
		m := &c.Members[i]
		dst = appendLong(dst, m.ID)
		dst = appendLongNullable(dst, m.Instance)
		dst = appendLong(dst, m.ClientID)
		dst = appendLong(dst, m.ClientHost)
		dst = appendInt32(dst, int32(m.Rebalance.Milliseconds()))
		dst = appendInt32(dst, int32(m.Session.Milliseconds()))
		dst = append(binary.BigEndian.AppendUint32(dst, uint32(len(m.Subscription))), m.Subscription...)
		dst = append(binary.BigEndian.AppendUint32(dst, uint32(len(m.Assignment))), m.Assignment...)
	}
	return dst
}

func decodeClassic(r *wire.Reader, version int16) (Value, error) {
	if version < 0 || version > classicVersionMax {
		return nil, errVersion
	}
	r.Flexible = version >= classicVersionMax
	c := &ClassicGroup{ProtocolType: r.Text(), Generation: r.Int32(), Protocol: string(r.Nullable()), Leader: readID(r)}
	c.Changed = time.UnixMilli(-1) // not known
	if version >= classicVersionTime {
		c.Changed = time.UnixMilli(r.Int64())
	}
	const memberBytesMin = 5
	for n := r.Count(memberBytesMin); n > 0 && r.Err == nil; n-- {
		m := ClassicMember{ID: readID(r)}
		if version >= classicVersionInstance {
			m.Instance = string(r.Nullable())
		}
		m.ClientID, m.ClientHost = r.Text(), r.Text()
		rebalance := int32(-1)
		if version >= classicVersionTimeout {
			rebalance = r.Int32()
		}
		m.Session = milliseconds(r.Int32())
		if m.Rebalance = milliseconds(rebalance); rebalance < 0 {
			m.Rebalance = m.Session
		}
		m.Subscription, m.Assignment = longBytes(r), longBytes(r)
		if r.Flexible {
			r.Tags(nil)
		}
		c.Members = append(c.Members, m)
	}
	if r.Flexible {
		r.Tags(nil)
	}
	return c, r.EndOf("value")
}

// readID reads a member id, or "" for null. Release 0.2.0 stored ids that are longer than
// textBytesMax, so a length of two bytes is read without a sign.
func readID(r *wire.Reader) string {
	n := r.Length()
	if n < -1 {
		n += 1 << 16
	}
	return string(r.Take(max(n, 0)))
}

// longBytes reads bytes, whose length has four bytes if it is not compact.
func longBytes(r *wire.Reader) []byte {
	n := r.Count(1)
	return append([]byte(nil), r.Take(max(n, 0))...)
}

func milliseconds(n int32) time.Duration { return time.Duration(n) * time.Millisecond }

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
				protocols: []Protocol{{v.Protocol, m.Subscription}}, assignment: m.Assignment, synced: true,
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
