package broker

import "github.com/oncelog/oncelog"

// GroupStatus describes a consumer group or a share group that has members. The store has its offsets.
type GroupStatus struct {
	Name     string
	State    string // by Kafka's names, such as "Stable"
	Consumer bool   // it uses the protocol of KIP-848, not the classic one
	Members  int
	Share    bool // it is a share group (KIP-932)
}

// Groups returns the groups that have members, by name. In a cluster only the leader has any.
// The slice belongs to the caller.
func (b *Broker) Groups() (all []GroupStatus) {
	for _, g := range b.role().groups.Active() {
		all = append(all, GroupStatus(g))
	}
	return all
}

// Assigned returns the partitions that the members of a group have. In a cluster only the
// leader knows any. The slice belongs to the caller.
func (b *Broker) Assigned(group string) (all []oncelog.TopicPartition) {
	return b.role().groups.Assigned(group)
}

// GroupMember describes a member of a consumer group.
type GroupMember struct {
	ID, InstanceID string // InstanceID is "" unless the member is static (KIP-345)
	ClientID, Host string
	Assigned       []oncelog.TopicPartition
	// AssignedKnown is false while a classic group waits for a new assignment, and if its members are no
	// consumers, as in Kafka Connect.
	AssignedKnown bool
}

// Members returns the members of a group, by id. In a cluster only the leader knows any. The
// slices belong to the caller.
func (b *Broker) Members(group string) (all []GroupMember) {
	for _, m := range b.role().groups.Members(group) {
		all = append(all, GroupMember(m))
	}
	return all
}
