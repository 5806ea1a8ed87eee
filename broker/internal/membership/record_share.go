package membership

import (
	"slices"

	"github.com/oncelog/oncelog/internal/store/grouprecord"
)

// ShareEpoch is the record with the epoch of a share group and a hash of the topics that it reads.
type ShareEpoch Epoch

// ShareMember is the record with what a member of a share group says of itself.
type ShareMember struct {
	Rack                 string // "": none
	ClientID, ClientHost string
	Topics               []string // sorted
}

// ShareTarget is the record with the partitions that a member of a share group is to have.
type ShareTarget struct{ Partitions Partitions }

// ShareCurrent is the record with the partitions that a member of a share group has.
type ShareCurrent struct {
	Epoch, Previous int32
	Assigned        Partitions
}

func (e ShareEpoch) encode() []byte {
	return grouprecord.AppendValue(nil, &grouprecord.GroupEpoch{Epoch: e.Epoch, MetadataHash: e.Hash})
}

func (m *ShareMember) encode() []byte {
	return grouprecord.AppendValue(nil, &grouprecord.ShareMember{
		RackID: grouprecord.Nullable(m.Rack), ClientID: m.ClientID, ClientHost: m.ClientHost, Topics: m.Topics,
	})
}

func (t *ShareTarget) encode() []byte { return Target(t.Partitions).encode() }

func (c *ShareCurrent) encode() []byte {
	return grouprecord.AppendValue(nil, &grouprecord.ShareAssignment{
		MemberEpoch: c.Epoch, PreviousMemberEpoch: c.Previous, State: int8(MemberStable), Assigned: c.Assigned.stored(),
	})
}

func decodeShare(t grouprecord.Type, b []byte) (Value, error) {
	stored, err := grouprecord.ReadValue(t, b)
	switch v := stored.(type) {
	case nil:
		return nil, err
	case *grouprecord.GroupEpoch:
		return ShareEpoch{v.Epoch, v.MetadataHash}, nil
	case *grouprecord.TargetEpoch:
		return TargetEpoch(v.AssignmentEpoch), nil
	case *grouprecord.ShareMember:
		return &ShareMember{grouprecord.Text(v.RackID), v.ClientID, v.ClientHost, orNil(sortedSet(v.Topics))}, nil
	case *grouprecord.Target:
		return &ShareTarget{partitionsOf(v.Partitions)}, nil
	case *grouprecord.ShareAssignment:
		return &ShareCurrent{v.MemberEpoch, v.PreviousMemberEpoch, partitionsOf(v.Assigned)}, nil
	}
	return opaque{}, nil
}

// topics returns the subscription of a member, which may be nil.
func (m *ShareMember) topics() []string {
	if m == nil {
		return nil
	}
	return m.Topics
}

func (m *ShareMember) equal(n *ShareMember) bool {
	return m.Rack == n.Rack && m.ClientID == n.ClientID && m.ClientHost == n.ClientHost &&
		slices.Equal(m.Topics, n.Topics)
}

// bytes returns what the member with an id takes in memory, without its partitions.
func (m *ShareMember) bytes(id string) int {
	if m == nil {
		return 0
	}
	return memberOverhead + len(id) + len(m.Rack) + len(m.ClientID) + len(m.ClientHost) + namesBytes(m.Topics)
}

func (t *ShareTarget) bytes() int {
	if t == nil {
		return 0
	}
	return targetOverhead * len(t.Partitions)
}

func (c *ShareCurrent) bytes() int {
	if c == nil {
		return 0
	}
	return targetOverhead * len(c.Assigned)
}
