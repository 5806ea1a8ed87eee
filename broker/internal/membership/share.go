package membership

import (
	"maps"
	"slices"

	"github.com/oncelog/oncelog/internal/store/grouprecord"
)

// shareGroup is a share group (KIP-932). It is what its records say, and changes in applyShare only. Several
// members may read a partition, so a member gets its target at once and has nothing to give up.
type shareGroup struct {
	epoch, targetEpoch int32
	hash               int64
	members            map[string]*ShareMember
	current            map[string]*ShareCurrent
	targets            map[string]*ShareTarget

	// Derived from the records:
	names map[string]int // members by the name of a topic that they subscribe to
	bytes int            // in memory

	topics *Topics // that hash was compared with; nil: none since loading
}

// shareEpochFirst is the epoch of a share group that has never had a member, as in Kafka 4.4.
const shareEpochFirst = 1

func newShareGroup() *shareGroup {
	return &shareGroup{
		epoch: shareEpochFirst, targetEpoch: shareEpochFirst, members: map[string]*ShareMember{},
		current: map[string]*ShareCurrent{}, targets: map[string]*ShareTarget{}, names: map[string]int{},
	}
}

// applyShare applies a record, and returns what undoes it. A record that deletes something unknown does nothing.
func (g *Group) applyShare(r Record) (undo func()) {
	before := g.share
	if g.share == nil {
		if r.Value == nil {
			return func() {}
		}
		g.share = newShareGroup()
	}
	change := g.share.apply(r)
	if r.Key.Type == grouprecord.TypeShareGroup && r.Value == nil { // the last record of a group that is deleted
		g.share = nil
	}
	return func() {
		change()
		g.share = before
	}
}

func (s *shareGroup) apply(r Record) (undo func()) {
	switch name := r.Key.Name; r.Key.Type {
	case grouprecord.TypeShareGroup:
		epoch, hash := s.epoch, s.hash
		v, _ := r.Value.(ShareEpoch)
		s.epoch, s.hash = v.Epoch, v.Hash
		return func() { s.epoch, s.hash = epoch, hash }
	case grouprecord.TypeShareTargetEpoch:
		epoch := s.targetEpoch
		v, _ := r.Value.(TargetEpoch)
		s.targetEpoch = int32(v)
		return func() { s.targetEpoch = epoch }
	case grouprecord.TypeShareMember:
		v, _ := r.Value.(*ShareMember)
		before := s.setMember(name, v)
		return func() { s.setMember(name, before) }
	case grouprecord.TypeShareTarget:
		v, _ := r.Value.(*ShareTarget)
		return swapCounted(s.targets, name, v, &s.bytes)
	case grouprecord.TypeShareAssignment:
		v, _ := r.Value.(*ShareCurrent)
		return swapCounted(s.current, name, v, &s.bytes)
	}
	return func() {} // the group's progress belongs to the store, and its record only marks the type of the group
}

// swapCounted is swap for a value whose memory is counted. It returns what undoes the change.
func swapCounted[V any, P interface {
	*V
	bytes() int
}](m map[string]*V, key string, value P, bytes *int) (undo func()) {
	before := P(swap(m, key, (*V)(value)))
	more := value.bytes() - before.bytes()
	*bytes += more
	return func() {
		swap(m, key, (*V)(before))
		*bytes -= more
	}
}

func (s *shareGroup) setMember(id string, m *ShareMember) (before *ShareMember) {
	before = swap(s.members, id, m)
	for _, name := range before.topics() {
		addCount(s.names, name, -1)
	}
	for _, name := range m.topics() {
		addCount(s.names, name, 1)
	}
	s.bytes += m.bytes(id) - before.bytes(id)
	return before
}

// at returns the current assignment of a member; that of a new one is empty.
func (s *shareGroup) at(id string) *ShareCurrent {
	if now := s.current[id]; now != nil {
		return now
	}
	return &ShareCurrent{}
}

// targetOf returns the partitions that a member is to have.
func (s *shareGroup) targetOf(id string) Partitions {
	if t := s.targets[id]; t != nil {
		return t.Partitions
	}
	return nil
}

// sorted returns the ids of the members.
func (s *shareGroup) sorted() []string { return slices.Sorted(maps.Keys(s.members)) }

// subscribed returns the names of all topics that members subscribe to.
func (s *shareGroup) subscribed() map[string]bool {
	names := make(map[string]bool, len(s.names))
	for name := range s.names {
		names[name] = true
	}
	return names
}

func (s *shareGroup) state() State {
	if len(s.members) == 0 {
		return Empty
	}
	return Stable
}

// protocolShare is the protocol type and the group type of share groups.
const protocolShare = "share"

func (s *shareGroup) describe() Description {
	d := Description{
		State: s.state(), Share: true, ProtocolType: protocolShare, Protocol: AssignorSimple,
		Epoch: s.epoch, TargetEpoch: s.targetEpoch,
	}
	for _, id := range s.sorted() {
		m, now := s.members[id], s.at(id)
		d.Members = append(d.Members, MemberDescription{
			ID: id, Rack: m.Rack, ClientID: m.ClientID, ClientHost: m.ClientHost, Epoch: now.Epoch,
			Topics: slices.Clone(m.Topics), Assigned: now.Assigned, Target: s.targetOf(id),
		})
	}
	return d
}

// IsShare reports whether the group is a share group.
func (g *Group) IsShare() bool { return g.share != nil }
