package broker

import (
	"bytes"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/broker/internal/membership"
)

// syncNamesProtocol is the first version of SyncGroup that must name the protocol and its type.
const syncNamesProtocol = 5

// syncGroup answers SyncGroup: the leader assigns partitions, and each member gets its own.
func syncGroup(c *call, req *kmsg.SyncGroupRequest) reply {
	if err := c.access.mayGroup(kmsg.ACLOperationRead, req.Group); err != nil {
		return ready(errorResponse(req, err))
	}
	if req.Version >= syncNamesProtocol && (req.ProtocolType == nil || req.Protocol == nil) {
		resp := kmsg.NewPtrSyncGroupResponse()
		resp.ErrorCode = int16(membership.InconsistentProtocol)
		return ready(resp)
	}
	return askGroup(c, req.Group, func(to any) membership.Event {
		e := &membership.Sync{
			To: to, MemberID: req.MemberID, InstanceID: textOf(req.InstanceID), Generation: req.Generation,
			ProtocolType: textOf(req.ProtocolType), Protocol: textOf(req.Protocol), Assignments: map[string][]byte{},
		}
		for _, a := range req.GroupAssignment {
			e.Assignments[a.MemberID] = bytes.Clone(a.MemberAssignment)
		}
		return e
	}, func(a membership.Synced) kmsg.Response {
		resp := kmsg.NewPtrSyncGroupResponse()
		resp.ErrorCode, resp.MemberAssignment = int16(a.Code), a.Assignment
		resp.ProtocolType, resp.Protocol = nullable(a.ProtocolType), nullable(a.Protocol)
		return resp
	})
}
