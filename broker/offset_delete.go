package broker

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/groups"
	"github.com/oncelog/oncelog/broker/internal/refusal"
)

// offsetDelete answers OffsetDelete, which forgets offsets of a group.
func offsetDelete(c *call, req *kmsg.OffsetDeleteRequest) *kmsg.OffsetDeleteResponse {
	resp := kmsg.NewPtrOffsetDeleteResponse()
	err := c.access.mayGroup(kmsg.ACLOperationDelete, req.Group)
	if err == nil && req.Group == "" {
		err = refusal.New(errorcode.InvalidGroupID, "the group has no name")
	}
	if err == nil {
		var deleted []oncelog.TopicPartition
		resp.Topics, deleted, err = c.groups.DeleteOffsets(c.ctx, req, func(topic string) error {
			return c.access.mayTopic(kmsg.ACLOperationRead, topic)
		})
		if len(deleted) > 0 {
			c.audit.logChange(err, offsetsDeleted, "group", req.Group, "partitions",
				listOf(deleted, oncelog.TopicPartition.String))
		}
	}
	resp.ErrorCode = int16(groups.MemberCode(err))
	return resp
}
