package broker

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/membership"
	"github.com/oncelog/oncelog/broker/internal/refusal"
)

// deleteGroups answers DeleteGroups: groups without members are forgotten with their offsets.
func deleteGroups(c *call, req *kmsg.DeleteGroupsRequest) *kmsg.DeleteGroupsResponse {
	resp := kmsg.NewPtrDeleteGroupsResponse()
	allowed, denied := c.splitGroups(kmsg.ACLOperationDelete, req.Groups)
	for _, name := range allowed {
		a := kmsg.NewDeleteGroupsResponseGroup()
		a.Group, a.ErrorCode = name, int16(memberCode(c.logChange(c.groups.delete(c.ctx, name), groupDeleted, "group", name)))
		resp.Groups = append(resp.Groups, a)
	}
	for _, name := range denied {
		a := kmsg.NewDeleteGroupsResponseGroup()
		a.Group, a.ErrorCode = name, errorcode.GroupDenied
		resp.Groups = append(resp.Groups, a)
	}
	return resp
}

// delete deletes a group. Its lock is held until that is durable: a member that joins meanwhile
// would be deleted too.
func (c *coordinator) delete(ctx context.Context, name string) error {
	g, err := c.lock(ctx, name)
	if err != nil {
		return err
	}
	defer c.unlock(g)
	if code := g.machine.CheckDelete(); code != membership.OK {
		return refusal.New(int16(code), "the group has members, or is not a consumer group")
	}
	err = c.store.Groups().Delete(ctx, name)
	c.drop(g, errStopped) // what is stored decides, also after an error
	return err
}
