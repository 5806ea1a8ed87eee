package broker

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/membership"
)

// describeNotFound is the first version of DescribeGroups that has an error for unknown groups.
const describeNotFound = 6

// describeGroups answers DescribeGroups, for classic groups.
func describeGroups(c *call, req *kmsg.DescribeGroupsRequest) *kmsg.DescribeGroupsResponse {
	resp := kmsg.NewPtrDescribeGroupsResponse()
	for _, name := range req.Groups {
		a := kmsg.NewDescribeGroupsResponseGroup()
		a.Group, a.State = name, string(membership.Dead)
		d, err := c.groups.describe(c.ctx, name)
		switch {
		case err != nil:
			a.ErrorCode, a.ErrorMessage = int16(groupCode(err)), message(err)
		case d.State != membership.Dead && !d.Consumer:
			describeClassic(&a, &d)
		case req.Version >= describeNotFound:
			text := "Group " + name + " not found."
			if d.Consumer {
				text = "Group " + name + " is not a classic group."
			}
			a.ErrorCode, a.ErrorMessage = errorcode.GroupIDNotFound, &text
		}
		resp.Groups = append(resp.Groups, a)
	}
	return resp
}

func describeClassic(a *kmsg.DescribeGroupsResponseGroup, d *membership.Description) {
	a.State, a.ProtocolType, a.Protocol = string(d.State), d.ProtocolType, d.Protocol
	for i := range d.Members {
		m := &d.Members[i]
		o := kmsg.NewDescribeGroupsResponseGroupMember()
		o.MemberID, o.InstanceID, o.ClientID, o.ClientHost = m.ID, nullable(m.Instance), m.ClientID, m.ClientHost
		o.ProtocolMetadata, o.MemberAssignment = m.Metadata, m.Assignment
		a.Members = append(a.Members, o)
	}
}

// describe describes a group. One that has only offsets is an empty classic group.
func (c *coordinator) describe(ctx context.Context, name string) (membership.Description, error) {
	g, err := c.lock(ctx, name)
	if err != nil {
		return membership.Description{}, err
	}
	known, d := g.machine.Known(), g.machine.Describe(&c.config)
	g.mu.Unlock()
	if !known {
		if _, err := c.store.Groups().Describe(ctx, name); err == nil {
			d.State = membership.Empty
		}
	}
	return d, nil
}
