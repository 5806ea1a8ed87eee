package broker

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/broker/internal/auth"
	"github.com/oncelog/oncelog/broker/internal/membership"
)

// consumerGroupHeartbeat answers ConsumerGroupHeartbeat, by which members of KIP-848 join, live,
// learn what to read, and leave.
func consumerGroupHeartbeat(c *call, req *kmsg.ConsumerGroupHeartbeatRequest) reply {
	if err := c.access.mayGroup(kmsg.ACLOperationRead, req.Group); err != nil {
		return ready(errorResponse(req, err))
	}
	for _, name := range req.SubscribedTopicNames {
		if err := c.access.mayTopic(kmsg.ACLOperationDescribe, name); err != nil {
			return ready(errorResponse(req, err))
		}
	}
	return askGroup(c, req.Group, func(to any) membership.Event {
		e := &membership.ConsumerHeartbeat{
			To: to, Version: req.Version, MemberID: req.MemberID, NewID: newMemberID(c.client.id),
			Epoch: req.MemberEpoch, InstanceID: req.InstanceID, Rack: req.RackID,
			Rebalance: milliseconds(req.RebalanceTimeoutMillis),
			Topics:    req.SubscribedTopicNames, Regex: req.SubscribedTopicRegex, Assignor: req.ServerAssignor,
			ClientID: c.client.id, ClientHost: c.client.host,
		}
		if !c.acls.Exempt(c.client.user) {
			e.Viewer = viewer{c.acls, c.client.user, c.client.ip()}
		}
		if req.Topics != nil {
			owned := []membership.Partition{}
			for _, t := range req.Topics {
				for _, index := range t.Partitions {
					owned = append(owned, membership.Partition{Topic: t.TopicID, Index: index})
				}
			}
			e.Owned = membership.NewPartitions(owned)
		}
		return e
	}, func(a membership.ConsumerHeard) kmsg.Response {
		resp := kmsg.NewPtrConsumerGroupHeartbeatResponse()
		resp.ErrorCode, resp.ErrorMessage, resp.MemberID = int16(a.Code), nullable(a.Message), nullable(a.MemberID)
		resp.MemberEpoch, resp.HeartbeatIntervalMillis = a.Epoch, int32(a.Interval.Milliseconds())
		if a.Assigned != nil {
			resp.Assignment = &kmsg.ConsumerGroupHeartbeatResponseAssignment{}
			eachTopic(a.Assigned, func(id membership.TopicID, partitions []int32) {
				t := kmsg.NewConsumerGroupHeartbeatResponseAssignmentTopic()
				t.TopicID, t.Partitions = id, partitions
				resp.Assignment.Topics = append(resp.Assignment.Topics, t)
			})
		}
		return resp
	})
}

// viewer is a user at an address, for whom the ACLs decide which topics a regular expression matches.
type viewer struct {
	acls     *auth.Authorizer
	user, ip string
}

func (v viewer) MayDescribe(topic string) bool {
	return v.acls.Allows(&auth.Action{
		User: v.user, Host: v.ip, Operation: kmsg.ACLOperationDescribe, Kind: kmsg.ACLResourceTypeTopic, Name: topic,
	})
}

// eachTopic calls visit for each topic of a set of partitions.
func eachTopic(all []membership.Partition, visit func(id membership.TopicID, partitions []int32)) {
	all = slices.Clone(all)
	for sorted := membership.NewPartitions(all); len(sorted) > 0; {
		id, partitions := sorted[0].Topic, []int32(nil)
		for len(sorted) > 0 && sorted[0].Topic == id {
			partitions = append(partitions, sorted[0].Index)
			sorted = sorted[1:]
		}
		visit(id, partitions)
	}
}
