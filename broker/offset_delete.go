package broker

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/refusal"
)

// offsetDelete answers OffsetDelete, which forgets offsets of a group.
func offsetDelete(c *call, req *kmsg.OffsetDeleteRequest) *kmsg.OffsetDeleteResponse {
	resp := kmsg.NewPtrOffsetDeleteResponse()
	err := c.mayGroup(kmsg.ACLOperationDelete, req.Group)
	if err == nil && req.Group == "" {
		err = refusal.New(errorcode.InvalidGroupID, "the group has no name")
	}
	if err == nil {
		resp.Topics, err = c.deleteOffsets(req)
	}
	resp.ErrorCode = int16(memberCode(err))
	return resp
}
