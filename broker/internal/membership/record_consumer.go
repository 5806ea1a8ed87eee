package membership

import (
	"slices"
	"time"

	"github.com/oncelog/oncelog/internal/store/grouprecord"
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

func (e Epoch) encode() []byte {
	v := grouprecord.ConsumerGroup{Epoch: e.Epoch}
	if e.Hash != 0 {
		v.MetadataHash = &e.Hash
	}
	return grouprecord.AppendValue(nil, &v)
}

func epochOf(v *grouprecord.ConsumerGroup) Epoch {
	if v.MetadataHash == nil {
		return Epoch{Epoch: v.Epoch}
	}
	return Epoch{v.Epoch, *v.MetadataHash}
}

func (e TargetEpoch) encode() []byte {
	return grouprecord.AppendValue(nil, &grouprecord.TargetEpoch{AssignmentEpoch: int32(e)})
}

func (t Target) encode() []byte {
	return grouprecord.AppendValue(nil, &grouprecord.Target{Partitions: Partitions(t).stored()})
}

// stored returns the partitions by topic.
func (p Partitions) stored() (topics []grouprecord.TopicPartitions) {
	byTopic(p, func(p *Partition) TopicID { return p.Topic }, func(id TopicID, list []Partition) {
		indexes := make([]int32, len(list))
		for i := range list {
			indexes[i] = list[i].Index
		}
		topics = append(topics, grouprecord.TopicPartitions{TopicID: id, Partitions: indexes})
	})
	return topics
}

// partitionsOf is the inverse of Partitions.stored.
func partitionsOf(topics []grouprecord.TopicPartitions) (p Partitions) {
	for _, topic := range topics {
		for _, index := range topic.Partitions {
			p = append(p, Partition{topic.TopicID, index})
		}
	}
	slices.SortFunc(p, Partition.compare)
	return p
}

func (m *Member) encode() []byte {
	v := grouprecord.ConsumerMember{
		InstanceID: grouprecord.Nullable(m.Instance), RackID: grouprecord.Nullable(m.Rack),
		ClientID: m.ClientID, ClientHost: m.ClientHost, Topics: m.Topics, Regex: &m.Regex,
		RebalanceTimeoutMs: int32(m.Rebalance.Milliseconds()), ServerAssignor: grouprecord.Nullable(m.Assignor),
	}
	if m.Classic != nil {
		v.Classic = &grouprecord.ClassicProtocols{SessionTimeoutMs: int32(m.Classic.Session.Milliseconds())}
		for _, p := range m.Classic.Protocols {
			v.Classic.Protocols = append(v.Classic.Protocols, grouprecord.Protocol{Name: p.Name, Metadata: p.Metadata})
		}
	}
	return grouprecord.AppendValue(nil, &v)
}

func memberOf(v *grouprecord.ConsumerMember) *Member {
	m := &Member{
		Instance: grouprecord.Text(v.InstanceID), Rack: grouprecord.Text(v.RackID),
		ClientID: v.ClientID, ClientHost: v.ClientHost, Topics: orNil(v.Topics), Regex: grouprecord.Text(v.Regex),
		Rebalance: milliseconds(v.RebalanceTimeoutMs), Assignor: grouprecord.Text(v.ServerAssignor),
	}
	if v.Classic != nil {
		var protocols []Protocol
		for _, p := range v.Classic.Protocols {
			protocols = append(protocols, Protocol{p.Name, p.Metadata})
		}
		m.Classic = &ClassicMembership{milliseconds(v.Classic.SessionTimeoutMs), distinct(protocols)}
	}
	return m
}

func (c *Current) encode() []byte {
	return grouprecord.AppendValue(nil, &grouprecord.ConsumerAssignment{
		MemberEpoch: c.Epoch, PreviousMemberEpoch: c.Previous, State: int8(c.State),
		Assigned: c.Assigned.stored(), PendingRevocation: c.Revoking.stored(),
	})
}

func currentOf(v *grouprecord.ConsumerAssignment) *Current {
	return &Current{
		Epoch: v.MemberEpoch, Previous: v.PreviousMemberEpoch, State: MemberState(v.State),
		Assigned: holdingOf(v.Assigned, v.MemberEpoch), Revoking: holdingOf(v.PendingRevocation, v.MemberEpoch),
	}
}

// stored returns the partitions by topic.
func (h Holding) stored() (topics []grouprecord.AssignedPartitions) {
	byTopic(h, func(x *Held) TopicID { return x.Topic }, func(id TopicID, list []Held) {
		indexes, epochs := make([]int32, len(list)), make([]int32, len(list))
		for i := range list {
			indexes[i], epochs[i] = list[i].Index, list[i].Since
		}
		topics = append(topics, grouprecord.AssignedPartitions{TopicID: id, Partitions: indexes, Epochs: epochs})
	})
	return topics
}

// holdingOf is the inverse of Holding.stored. Kafka 4.1 does not store the epoch of a partition, so
// the member's epoch takes its place.
func holdingOf(topics []grouprecord.AssignedPartitions, memberEpoch int32) (h Holding) {
	for _, topic := range topics {
		for i, index := range topic.Partitions {
			since := memberEpoch
			if i < len(topic.Epochs) && topic.Epochs[i] >= 0 {
				since = topic.Epochs[i]
			}
			h = append(h, Held{Partition{topic.TopicID, index}, since})
		}
	}
	slices.SortFunc(h, func(a, b Held) int { return a.compare(b.Partition) })
	return h
}

func (e *Resolved) encode() []byte {
	v := grouprecord.ResolvedRegex{Topics: e.Topics, TopicVersion: e.Version, ResolvedMs: e.At.UnixMilli()}
	return grouprecord.AppendValue(nil, &v)
}
