package broker

import (
	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/brokerstatus"
)

// inside has what the status page asks a broker. owner.Inside returns it. In a cluster, only the leader knows groups.
// The results belong to the caller.
type inside struct{ Of *Broker }

type insideAccess = owner.Access[inside]

// Groups returns the groups that have members, by name.
func (in inside) Groups() []brokerstatus.Group { return in.Of.role().groups.Active() }

// Assigned returns the partitions that the members of a group have.
func (in inside) Assigned(group string) []oncelog.TopicPartition {
	return in.Of.role().groups.Assigned(group)
}

// Members returns the members of a group, by id.
func (in inside) Members(group string) []brokerstatus.Member {
	return in.Of.role().groups.Members(group)
}
