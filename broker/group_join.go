package broker

import (
	"bytes"
	"cmp"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/broker/internal/membership"
)

// Versions of JoinGroup that change what a client knows.
const (
	joinNeedsID = 4 // a new member gets its id first, and joins with that
	joinSkips   = 9 // a leader can be asked not to assign
)

// joinGroup answers JoinGroup: the client becomes a member, when all others have joined too.
func joinGroup(c *call, req *kmsg.JoinGroupRequest) reply {
	if err := c.access.mayGroup(kmsg.ACLOperationRead, req.Group); err != nil {
		return ready(errorResponse(req, err))
	}
	instance := textOf(req.InstanceID)
	return askGroup(c, req.Group, func(to any) membership.Event {
		e := &membership.Join{
			To: to, MemberID: req.MemberID, InstanceID: instance, NewID: newMemberID(cmp.Or(instance, c.client.id)),
			ClientID: c.client.id, ClientHost: c.client.host,
			Session: milliseconds(req.SessionTimeoutMillis), Rebalance: milliseconds(req.RebalanceTimeoutMillis),
			ProtocolType: req.ProtocolType, NeedsID: req.Version >= joinNeedsID, SkipsAssignment: req.Version >= joinSkips,
		}
		if req.RebalanceTimeoutMillis < 0 { // version 0 has none
			e.Rebalance = e.Session
		}
		for _, p := range req.Protocols {
			e.Protocols = append(e.Protocols, membership.Protocol{Name: p.Name, Metadata: bytes.Clone(p.Metadata)})
		}
		return e
	}, func(a membership.Joined) kmsg.Response {
		resp := kmsg.NewPtrJoinGroupResponse()
		resp.ErrorCode, resp.Generation, resp.MemberID = int16(a.Code), a.Generation, a.MemberID
		resp.ProtocolType, resp.Protocol = nullable(a.ProtocolType), nullable(a.Protocol)
		resp.LeaderID, resp.SkipAssignment = a.Leader, a.SkipAssignment
		for _, m := range a.Members {
			o := kmsg.NewJoinGroupResponseMember()
			o.MemberID, o.InstanceID, o.ProtocolMetadata = m.MemberID, nullable(m.InstanceID), m.Metadata
			resp.Members = append(resp.Members, o)
		}
		return resp
	})
}
