package broker

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/refusal"
	"github.com/oncelog/oncelog/internal/cluster/member"
	"github.com/oncelog/oncelog/internal/topicconfig"
)

// errNoReassignment is returned for a reassignment that cannot be cancelled: all end at once.
var errNoReassignment = refusal.New(errorcode.NoReassignmentInProgress, "the partition is not being reassigned")

// alterReassignments answers AlterPartitionReassignments, which gives partitions to other virtual
// brokers. There is one copy of the data, so this takes effect at once.
func alterReassignments(c *call, req *kmsg.AlterPartitionAssignmentsRequest) *kmsg.AlterPartitionAssignmentsResponse {
	resp := kmsg.NewPtrAlterPartitionAssignmentsResponse()
	denied := c.access.mayCluster(kmsg.ACLOperationAlter)
	resp.ErrorCode, resp.ErrorMessage = refusal.CodeOf(denied), message(denied)
	if denied == nil && len(req.Topics) > 0 {
		resp.AllowReplicationFactorChange = req.AllowReplicationFactorChange
	}
	for _, t := range req.Topics {
		answers := kmsg.NewAlterPartitionAssignmentsResponseTopic()
		answers.Topic = t.Topic
		for _, p := range t.Partitions {
			err := denied
			if err == nil {
				err = c.reassign(oncelog.TopicPartition{Topic: t.Topic, Index: p.Partition}, p.Replicas, req.Version == 0 || req.AllowReplicationFactorChange)
			}
			a := kmsg.NewAlterPartitionAssignmentsResponseTopicPartition()
			a.Partition, a.ErrorCode, a.ErrorMessage = p.Partition, refusal.CodeOf(err), message(err)
			answers.Partitions = append(answers.Partitions, a)
		}
		resp.Topics = append(resp.Topics, answers)
	}
	return resp
}

// reassign gives a partition to these brokers. Without any it would cancel a reassignment.
func (c *call) reassign(tp oncelog.TopicPartition, replicas []int32, resize bool) error {
	if c.cluster != nil && tp.Topic == member.MetadataTopic {
		return c.moveLead(tp.Index, replicas)
	}
	info, err := c.store.Topic(tp.Topic)
	if err != nil {
		return err
	}
	switch {
	case !slices.Contains(info.Partitions, tp.Index):
		return oncelog.ErrUnknownPartition
	case replicas == nil:
		return errNoReassignment
	case !c.topology.areBrokers(replicas):
		return refusal.New(errorcode.InvalidReplicaAssignment, "the assignment needs different brokers of the cluster")
	case c.cluster != nil && len(replicas) < len(c.topology.brokerIDs()):
		return refusal.New(errorcode.InvalidReplicaAssignment,
			"every node has every partition: see 'oncelog cluster remove' and 'oncelog cluster lead'")
	case c.cluster != nil:
		return nil
	}
	before := c.topology.placementOf(&info).replicas(tp.Index)
	if len(before) != len(replicas) && !resize {
		return refusal.New(errorcode.InvalidReplicationFactor,
			"the assignment changes the replication factor, which the request does not allow")
	}
	if slices.Equal(before, replicas) {
		return nil
	}
	err = c.changeSettings(c.ctx, tp.Topic, func(s *topicconfig.Settings) error {
		s.Placement = c.topology.placement(s.Placement).with(tp.Index, replicas)
		return nil
	})
	return c.audit.logChange(err, partitionReassigned, "partition", tp.String(), "replicas", replicas)
}

// reassignmentRoute does not forward a request that moves the leadership, because the leader's role would end
// while it handles the request.
var reassignmentRoute routeFunc = func(req kmsg.Request) route {
	topics := req.(*kmsg.AlterPartitionAssignmentsRequest).Topics
	if len(topics) == 1 && topics[0].Topic == member.MetadataTopic {
		return ofUsers
	}
	return toController
}
