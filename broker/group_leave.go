package broker

import (
	"cmp"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/broker/internal/clientlog"
	"github.com/oncelog/oncelog/broker/internal/membership"
)

// leaveMany is the first version of LeaveGroup with several members.
const leaveMany = 3

// leaveGroup answers LeaveGroup, which removes members.
func leaveGroup(c *call, req *kmsg.LeaveGroupRequest) reply {
	if err := c.access.mayGroup(kmsg.ACLOperationRead, req.Group); err != nil {
		return ready(errorResponse(req, err))
	}
	leaving := []membership.Leaving{{MemberID: req.MemberID}}
	if req.Version >= leaveMany {
		leaving = nil
		for _, m := range req.Members {
			leaving = append(leaving, membership.Leaving{MemberID: m.MemberID, InstanceID: textOf(m.InstanceID)})
		}
	}
	return askGroup(c, req.Group, func(to any) membership.Event {
		return &membership.Leave{To: to, Members: leaving}
	}, func(a membership.Left) kmsg.Response {
		c.audit.logRemoved(req.Group, leaving, a.Codes)
		resp := kmsg.NewPtrLeaveGroupResponse()
		if resp.ErrorCode = int16(a.Code); req.Version < leaveMany {
			if len(a.Codes) > 0 {
				resp.ErrorCode = int16(a.Codes[0])
			}
			return resp
		}
		for i, code := range a.Codes {
			m := kmsg.NewLeaveGroupResponseMember()
			m.MemberID, m.InstanceID, m.ErrorCode = req.Members[i].MemberID, req.Members[i].InstanceID, int16(code)
			resp.Members = append(resp.Members, m)
		}
		return resp
	})
}

// logRemoved logs the members that a client has removed, other than itself. A member that leaves
// sends its own member id, which begins with its client id unless it has an instance id.
func (a *auditor) logRemoved(group string, leaving []membership.Leaving, codes []membership.Code) {
	var removed []string
	for i, code := range codes {
		m := leaving[i]
		itself := m.MemberID != "" && (m.InstanceID != "" || strings.HasPrefix(m.MemberID, a.client.id))
		if code == membership.OK && !itself {
			removed = append(removed, cmp.Or(m.InstanceID, m.MemberID))
		}
	}
	if len(removed) > 0 {
		a.logChange(nil, membersRemoved, "group", group, "members", listOf(removed, clientlog.Shorten))
	}
}
