package broker

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/membership"
)

// consumerGroupDescribe answers ConsumerGroupDescribe, for groups of KIP-848.
func consumerGroupDescribe(c *call, req *kmsg.ConsumerGroupDescribeRequest) *kmsg.ConsumerGroupDescribeResponse {
	resp := kmsg.NewPtrConsumerGroupDescribeResponse()
	describe := c.describer()
	for _, name := range req.Groups {
		a := kmsg.NewConsumerGroupDescribeResponseGroup()
		a.Group = name
		d, err := describe(name)
		switch {
		case name == "":
			a.ErrorCode = errorcode.InvalidGroupID
		case err != nil:
			a.ErrorCode, a.ErrorMessage = groupCode(err), message(err)
		case !d.Consumer:
			a.ErrorCode, a.ErrorMessage = errorcode.GroupIDNotFound, notFound(name, &d, "consumer")
		default:
			c.describeConsumer(&a, &d)
		}
		resp.Groups = append(resp.Groups, a)
		if !c.affords(&resp.Groups[len(resp.Groups)-1]) {
			break
		}
	}
	return resp
}

func (c *call) describeConsumer(a *kmsg.ConsumerGroupDescribeResponseGroup, d *membership.Description) {
	topics := c.groups.topics.now().topics
	assignment := func(p []membership.Partition) (list kmsg.Assignment) {
		eachTopic(p, func(id membership.TopicID, partitions []int32) {
			if t := topics.Identified(id); t != nil {
				list.TopicPartitions = append(list.TopicPartitions, kmsg.AssignmentTopicPartition{TopicID: id, Topic: t.Name, Partitions: partitions})
			}
		})
		return list
	}
	a.State, a.Epoch, a.AssignmentEpoch, a.AssignorName = string(d.State), d.Epoch, d.TargetEpoch, d.Protocol
	for i := range d.Members {
		m := &d.Members[i]
		o := kmsg.NewConsumerGroupDescribeResponseGroupMember()
		o.MemberID, o.InstanceID, o.RackID, o.MemberEpoch = m.ID, nullable(m.Instance), nullable(m.Rack), m.Epoch
		o.ClientID, o.ClientHost, o.SubscribedTopics, o.SubscribedTopicRegex = m.ClientID, m.ClientHost, m.Topics, &m.Regex
		o.Assignment, o.TargetAssignment = assignment(m.Assigned), assignment(m.Target)
		if o.MemberType = 1; m.Classic {
			o.MemberType = 0
		}
		a.Members = append(a.Members, o)
	}
}
