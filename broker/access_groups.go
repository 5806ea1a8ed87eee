package broker

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/refusal"
)

// guardGroups puts access checks before the handlers of groupAPIs.
func guardGroups(list []api) []api {
	guarded := make([]api, len(list))
	for i, a := range list {
		guard := groupGuards[a.key]
		guarded[i] = a
		guarded[i].handle = func(c *call, req kmsg.Request) reply {
			if guard == nil {
				return hangUp
			}
			return guard(c, req, a.handle)
		}
	}
	return guarded
}

// groupGuard answers a request itself, or has a handler answer what the user may do.
type groupGuard func(c *call, req kmsg.Request, handle func(*call, kmsg.Request) reply) reply

// groupGuards has a guard for each of groupAPIs.
var groupGuards = map[int16]groupGuard{
	new(kmsg.JoinGroupRequest).Key():              members(func(r *kmsg.JoinGroupRequest) string { return r.Group }, func(r *kmsg.JoinGroupResponse) *int16 { return &r.ErrorCode }),
	new(kmsg.HeartbeatRequest).Key():              members(func(r *kmsg.HeartbeatRequest) string { return r.Group }, func(r *kmsg.HeartbeatResponse) *int16 { return &r.ErrorCode }),
	new(kmsg.LeaveGroupRequest).Key():             members(func(r *kmsg.LeaveGroupRequest) string { return r.Group }, func(r *kmsg.LeaveGroupResponse) *int16 { return &r.ErrorCode }),
	new(kmsg.SyncGroupRequest).Key():              members(func(r *kmsg.SyncGroupRequest) string { return r.Group }, func(r *kmsg.SyncGroupResponse) *int16 { return &r.ErrorCode }),
	new(kmsg.DescribeGroupsRequest).Key():         guardDescribe,
	new(kmsg.ListGroupsRequest).Key():             guardList,
	new(kmsg.DeleteGroupsRequest).Key():           guardDelete,
	new(kmsg.ConsumerGroupHeartbeatRequest).Key(): guardConsumer,
	new(kmsg.ConsumerGroupDescribeRequest).Key():  guardConsumerDescribe,
}

// members is the guard for requests of members of a group.
func members[Q kmsg.Request, R kmsg.Response](group func(Q) string, code func(R) *int16) groupGuard {
	return func(c *call, req kmsg.Request, handle func(*call, kmsg.Request) reply) reply {
		err := c.mayGroup(kmsg.ACLOperationRead, group(req.(Q)))
		if err == nil {
			return handle(c, req)
		}
		resp := req.ResponseKind().(R)
		*code(resp) = refusal.CodeOf(err)
		return ready(resp)
	}
}

// allowed splits groups into those with which the user may do something, and the others.
func (c *call) allowed(do kmsg.ACLOperation, groups []string) (allowed, denied []string) {
	for _, name := range groups {
		if c.mayGroup(do, name) == nil {
			allowed = append(allowed, name)
		} else {
			denied = append(denied, name)
		}
	}
	return allowed, denied
}

func guardDescribe(c *call, req kmsg.Request, handle func(*call, kmsg.Request) reply) reply {
	r := req.(*kmsg.DescribeGroupsRequest)
	var denied []string
	r.Groups, denied = c.allowed(kmsg.ACLOperationDescribe, r.Groups)
	answer := handle(c, r)
	resp := answer.response.(*kmsg.DescribeGroupsResponse)
	for i := range resp.Groups {
		if g := &resp.Groups[i]; r.IncludeAuthorizedOperations && g.ErrorCode == errorcode.None {
			g.AuthorizedOperations = c.operations(kmsg.ACLResourceTypeGroup, g.Group)
		}
	}
	for _, name := range denied {
		a := kmsg.NewDescribeGroupsResponseGroup()
		a.Group, a.ErrorCode = name, errorcode.GroupDenied
		resp.Groups = append(resp.Groups, a)
	}
	return answer
}

func guardConsumerDescribe(c *call, req kmsg.Request, handle func(*call, kmsg.Request) reply) reply {
	r := req.(*kmsg.ConsumerGroupDescribeRequest)
	var denied []string
	r.Groups, denied = c.allowed(kmsg.ACLOperationDescribe, r.Groups)
	answer := handle(c, r)
	resp := answer.response.(*kmsg.ConsumerGroupDescribeResponse)
	for i := range resp.Groups {
		if g := &resp.Groups[i]; !c.mayRead(g) { // its members read topics that the user must not know
			name := g.Group
			*g = kmsg.NewConsumerGroupDescribeResponseGroup()
			g.Group, g.ErrorCode = name, errorcode.TopicDenied
		} else if r.IncludeAuthorizedOperations && g.ErrorCode == errorcode.None {
			g.AuthorizedOperations = c.operations(kmsg.ACLResourceTypeGroup, g.Group)
		}
	}
	for _, name := range denied {
		a := kmsg.NewConsumerGroupDescribeResponseGroup()
		a.Group, a.ErrorCode = name, errorcode.GroupDenied
		resp.Groups = append(resp.Groups, a)
	}
	return answer
}

// mayRead reports whether the user may know all topics that a group reads.
func (c *call) mayRead(g *kmsg.ConsumerGroupDescribeResponseGroup) bool {
	for _, m := range g.Members {
		for _, list := range [][]kmsg.AssignmentTopicPartition{m.Assignment.TopicPartitions, m.TargetAssignment.TopicPartitions} {
			for _, t := range list {
				if c.mayTopic(kmsg.ACLOperationDescribe, t.Topic) != nil {
					return false
				}
			}
		}
	}
	return true
}

func guardList(c *call, req kmsg.Request, handle func(*call, kmsg.Request) reply) reply {
	answer := handle(c, req)
	if c.canCluster(kmsg.ACLOperationDescribe) {
		return answer
	}
	resp := answer.response.(*kmsg.ListGroupsResponse)
	all := resp.Groups
	resp.Groups = nil
	for _, g := range all {
		if c.can(kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeGroup, g.Group) {
			resp.Groups = append(resp.Groups, g)
		}
	}
	return answer
}

func guardDelete(c *call, req kmsg.Request, handle func(*call, kmsg.Request) reply) reply {
	r := req.(*kmsg.DeleteGroupsRequest)
	var denied []string
	r.Groups, denied = c.allowed(kmsg.ACLOperationDelete, r.Groups)
	answer := handle(c, r)
	resp := answer.response.(*kmsg.DeleteGroupsResponse)
	for _, name := range denied {
		a := kmsg.NewDeleteGroupsResponseGroup()
		a.Group, a.ErrorCode = name, errorcode.GroupDenied
		resp.Groups = append(resp.Groups, a)
	}
	return answer
}

// guardConsumer is the guard for members of KIP-848, who name the topics that they read.
func guardConsumer(c *call, req kmsg.Request, handle func(*call, kmsg.Request) reply) reply {
	r := req.(*kmsg.ConsumerGroupHeartbeatRequest)
	err := c.mayGroup(kmsg.ACLOperationRead, r.Group)
	for _, name := range r.SubscribedTopicNames {
		if err == nil {
			err = c.mayTopic(kmsg.ACLOperationDescribe, name)
		}
	}
	if err == nil {
		return handle(c, req)
	}
	resp := kmsg.NewPtrConsumerGroupHeartbeatResponse()
	resp.ErrorCode, resp.ErrorMessage = refusal.CodeOf(err), message(err)
	return ready(resp)
}
