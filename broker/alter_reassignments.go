package broker

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/refusal"
	"github.com/oncelog/oncelog/internal/cluster/member"
	"github.com/oncelog/oncelog/internal/store/topicconfig"
)

// errNoReassignment is returned for a reassignment that cannot be cancelled: all end at once.
var errNoReassignment = refusal.New(errorcode.NoReassignmentInProgress, "the partition is not being reassigned")

// alterReassignments answers AlterPartitionReassignments (KIP-455). It changes which brokers clients see as
// replicas. No data moves, so it takes effect at once.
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
		errs := slices.Repeat([]error{denied}, len(t.Partitions))
		if denied == nil {
			errs = c.reassign(&t, req.Version == 0 || req.AllowReplicationFactorChange)
		}
		for i, p := range t.Partitions {
			a := kmsg.NewAlterPartitionAssignmentsResponseTopicPartition()
			a.Partition, a.ErrorCode, a.ErrorMessage = p.Partition, refusal.CodeOf(errs[i]), message(errs[i])
			answers.Partitions = append(answers.Partitions, a)
		}
		resp.Topics = append(resp.Topics, answers)
	}
	return resp
}

// reassign stores the possible assignments of a topic's partitions in one step, and returns the result of each.
func (c *call) reassign(t *kmsg.AlterPartitionAssignmentsRequestTopic, resize bool) []error {
	errs := make([]error, len(t.Partitions))
	if c.cluster != nil && t.Topic == member.MetadataTopic {
		for i, p := range t.Partitions {
			errs[i] = c.moveLead(p.Partition, p.Replicas)
		}
		return errs
	}
	info, err := c.store.Topic(t.Topic)
	if err != nil {
		return slices.Repeat([]error{err}, len(errs))
	}
	placed := c.placementOf(&info.Config)
	var moves [][]int32 // by partition
	if n := len(info.Partitions); n > 0 {
		moves = make([][]int32, info.Partitions[n-1]+1)
	}
	for i, p := range t.Partitions {
		if errs[i] = checkReassignment(&info, placed, &p, resize); errs[i] != nil {
			continue
		}
		if moves[p.Partition] != nil || !placed.has(p.Partition, p.Replicas) { // of repeats, the last one applies
			moves[p.Partition] = p.Replicas
		}
	}
	if !slices.ContainsFunc(moves, func(replicas []int32) bool { return replicas != nil }) {
		return errs
	}
	err = c.changeSettings(c.ctx, t.Topic, func(s *topicconfig.Settings) error {
		s.Placement = c.placement(s.Placement).reassigned(moves)
		return nil
	})
	for i, p := range t.Partitions {
		if errs[i] == nil && moves[p.Partition] != nil {
			tp := oncelog.TopicPartition{Topic: t.Topic, Index: p.Partition}
			errs[i] = c.audit.logChange(err, partitionReassigned, "partition", tp.String(), "replicas", p.Replicas)
		}
	}
	return errs
}

// checkReassignment returns an error if a partition cannot get the replicas that a request asks for.
// A request without replicas would cancel a reassignment.
func checkReassignment(info *oncelog.TopicInfo, placed placement,
	asked *kmsg.AlterPartitionAssignmentsRequestTopicPartition, resize bool) error {
	switch {
	case !slices.Contains(info.Partitions, asked.Partition):
		return oncelog.ErrUnknownPartition
	case asked.Replicas == nil:
		return errNoReassignment
	}
	if err := placed.checkReplicas(asked.Replicas); err != nil {
		return err
	}
	if !resize && len(placed.replicas(asked.Partition)) != len(asked.Replicas) { // KIP-860
		return refusal.New(errorcode.InvalidReplicationFactor,
			"the assignment changes the replication factor, which the request does not allow")
	}
	return nil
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
