package membership

import (
	"slices"
	"time"

	"github.com/oncelog/oncelog/internal/wire"
)

// Epoch is the record with the epoch of a group and a hash of the topics it reads.
type Epoch struct {
	Epoch int32
	Hash  int64 // 0: none
}

// TargetEpoch is the epoch for which the targets were computed.
type TargetEpoch int32

// Member is the record with what a member says of itself.
type Member struct {
	Instance, Rack       string // "": none
	ClientID, ClientHost string
	Topics               []string // sorted
	Regex                string   // "": none
	Rebalance            time.Duration
	Assignor             string             // "": no vote
	Classic              *ClassicMembership // nil: the member speaks KIP-848
}

// ClassicMembership is what else is known of a member that speaks the classic protocol.
type ClassicMembership struct {
	Session   time.Duration
	Protocols []Protocol
}

// Target is the record with the partitions that a member is to have.
type Target Partitions

// Current is the record with the partitions that a member has.
type Current struct {
	Epoch, Previous int32
	State           MemberState
	Assigned        Holding
	Revoking        Holding // the member has not given them up yet
}

// MemberState says how far a member is on its way to its target.
type MemberState int8

// The states, by their numbers in records.
const (
	MemberStable     MemberState = 0
	MemberUnrevoked  MemberState = 1 // it has partitions to give up
	MemberUnreleased MemberState = 2 // other members have partitions that it is to get
)

// Holding is a set of partitions of a member, sorted. It is never changed.
type Holding []Held

// Held is a partition of a member.
type Held struct {
	Partition
	Since int32 // member epoch in which it was assigned
}

func (h Holding) partitions() Partitions {
	if len(h) == 0 {
		return nil
	}
	p := make(Partitions, len(h))
	for i := range h {
		p[i] = h[i].Partition
	}
	return p
}

// Resolved is the record with the topics that a regular expression matches.
type Resolved struct {
	Topics  []string // sorted
	Version int64    // of the metadata that they were found in; Kafka's, 0 here
	At      time.Time
}

func (e Epoch) append(dst []byte) []byte {
	if dst = appendInt32(dst, e.Epoch); e.Hash == 0 {
		return append(dst, 0)
	}
	return appendInt64(append(dst, 1, 0, 8), e.Hash)
}

func decodeEpoch(r *wire.Reader) Value {
	e := Epoch{Epoch: r.Int32()}
	r.Tags(func(number uint32, f *wire.Reader) {
		if number == 0 {
			e.Hash = f.Int64()
		}
	})
	return e
}

func (e TargetEpoch) append(dst []byte) []byte { return append(appendInt32(dst, int32(e)), 0) }

func (t Target) append(dst []byte) []byte {
	dst = appendLength(dst, Partitions(t).topics())
	byTopic(t, func(p *Partition) TopicID { return p.Topic }, func(id TopicID, list []Partition) {
		dst = appendLength(append(dst, id[:]...), len(list))
		for i := range list {
			dst = appendInt32(dst, list[i].Index)
		}
		dst = append(dst, 0)
	})
	return append(dst, 0)
}

func (m *Member) append(dst []byte) []byte {
	dst = appendNullable(appendNullable(dst, m.Instance), m.Rack)
	dst = appendCompact(appendCompact(dst, m.ClientID), m.ClientHost)
	dst = appendLength(dst, len(m.Topics))
	for _, t := range m.Topics {
		dst = appendCompact(dst, t)
	}
	dst = appendCompact(dst, m.Regex)
	dst = appendInt32(dst, int32(m.Rebalance.Milliseconds()))
	dst = appendNullable(dst, m.Assignor)
	var classic []byte
	if c := m.Classic; c == nil {
		classic = []byte{0} // the tag is written in any case
	} else {
		classic = appendInt32([]byte{1}, int32(c.Session.Milliseconds()))
		classic = appendLength(classic, len(c.Protocols))
		for _, p := range c.Protocols {
			classic = append(appendCompact(appendCompact(classic, p.Name), p.Metadata), 0)
		}
		classic = append(classic, 0)
	}
	dst = appendUvarint(append(dst, 1, 0), len(classic))
	return append(dst, classic...)
}

func decodeMember(r *wire.Reader) Value {
	m := &Member{Instance: string(r.Nullable()), Rack: string(r.Nullable()), ClientID: r.Text(), ClientHost: r.Text()}
	m.Topics = decodeNames(r)
	m.Regex, m.Rebalance, m.Assignor = string(r.Nullable()), milliseconds(r.Int32()), string(r.Nullable())
	r.Tags(func(number uint32, f *wire.Reader) {
		if number != 0 || f.Int8() <= 0 {
			return
		}
		c := &ClassicMembership{Session: milliseconds(f.Int32())}
		for n := f.Count(3); n > 0 && f.Err == nil; n-- {
			p := Protocol{Name: f.Text(), Metadata: slices.Clone(f.Bytes())}
			f.Tags(nil)
			c.Protocols = append(c.Protocols, p)
		}
		f.Tags(nil)
		c.Protocols = distinct(c.Protocols)
		m.Classic = c
	})
	return m
}

func decodeNames(r *wire.Reader) (names []string) {
	for n := r.Count(1); n > 0 && r.Err == nil; n-- {
		names = append(names, r.Text())
	}
	return names
}

func (c *Current) append(dst []byte) []byte {
	dst = append(appendInt32(appendInt32(dst, c.Epoch), c.Previous), byte(c.State))
	return append(c.Revoking.append(c.Assigned.append(dst)), 0)
}

// append appends the partitions by topic. The epochs are a tag, which Kafka reads since 4.2.
func (h Holding) append(dst []byte) []byte {
	dst = appendLength(dst, h.partitions().topics())
	byTopic(h, func(x *Held) TopicID { return x.Topic }, func(id TopicID, list []Held) {
		dst = appendLength(append(dst, id[:]...), len(list))
		var epochs []byte
		for i := range list {
			dst, epochs = appendInt32(dst, list[i].Index), appendInt32(epochs, list[i].Since)
		}
		count := appendLength(nil, len(list))
		dst = appendUvarint(append(dst, 1, 0), len(count)+len(epochs))
		dst = append(append(dst, count...), epochs...)
	})
	return dst
}

// decodeHeld reads partitions by topic. Since is -1 if the record has no epochs.
func decodeHeld(r *wire.Reader) Holding {
	const topicBytesMin = 18
	var all Holding
	for n := r.Count(topicBytesMin); n > 0 && r.Err == nil; n-- {
		id, first := r.UUID(), len(all)
		for m := r.Count(4); m > 0 && r.Err == nil; m-- {
			all = append(all, Held{Partition{id, r.Int32()}, -1})
		}
		r.Tags(func(number uint32, f *wire.Reader) {
			if number != 0 {
				return
			}
			m := f.Count(4)
			for i := range min(m, len(all)-first) {
				all[first+i].Since = f.Int32()
			}
			f.Rest = nil
		})
	}
	slices.SortFunc(all, func(a, b Held) int { return a.compare(b.Partition) })
	return all
}

func decodeCurrent(r *wire.Reader) Value {
	c := &Current{Epoch: r.Int32(), Previous: r.Int32(), State: MemberState(r.Int8())}
	c.Assigned, c.Revoking = decodeHeld(r), decodeHeld(r)
	r.Tags(nil)
	for _, h := range []Holding{c.Assigned, c.Revoking} {
		for i := range h {
			if h[i].Since < 0 { // written by Kafka 4.1
				h[i].Since = c.Epoch
			}
		}
	}
	return c
}

func (e *Resolved) append(dst []byte) []byte {
	dst = appendLength(dst, len(e.Topics))
	for _, t := range e.Topics {
		dst = appendCompact(dst, t)
	}
	return append(appendInt64(appendInt64(dst, e.Version), e.At.UnixMilli()), 0)
}

func decodeRegex(r *wire.Reader) Value {
	e := &Resolved{Topics: decodeNames(r), Version: r.Int64(), At: time.UnixMilli(r.Int64())}
	r.Tags(nil)
	return e
}
