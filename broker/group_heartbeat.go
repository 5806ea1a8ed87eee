package broker

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/broker/internal/membership"
)

// heartbeat answers Heartbeat: a member of a classic group lives, and learns of rebalances.
func heartbeat(c *call, req *kmsg.HeartbeatRequest) reply {
	if err := c.access.mayGroup(kmsg.ACLOperationRead, req.Group); err != nil {
		return ready(errorResponse(req, err))
	}
	return askGroup(c, req.Group, func(to any) membership.Event {
		return &membership.Heartbeat{To: to, MemberID: req.MemberID, InstanceID: textOf(req.InstanceID), Generation: req.Generation}
	}, func(a membership.Coded) kmsg.Response {
		resp := kmsg.NewPtrHeartbeatResponse()
		resp.ErrorCode = int16(a.Code)
		return resp
	})
}
