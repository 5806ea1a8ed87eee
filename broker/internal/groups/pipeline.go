package groups

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/membership"
	"github.com/oncelog/oncelog/broker/internal/refusal"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/brokerstatus"
)

// A pipeline that runs on the broker's store never joins its group, and commits only the offsets that have moved. So
// it would not repair a deleted or changed offset, and its next call would repeat or skip records. Clients therefore
// see it as the only member of a classic group, which has all partitions of its inputs, and shares them with no other.

// pipelineName is the client id of that member, and the name of its assignor.
const pipelineName = "oncelog-pipeline"

// pipelineHost is its host, in Kafka's form. Without one, the rows of Kafka's tools would lack a column.
const pipelineHost = "/127.0.0.1"

const pipelineRuns = "a pipeline in the broker's process uses the group; stop it first, or use another group"

// The refusals have the codes of Kafka for a group whose members use another protocol.
var (
	errPipelineDelete    = refusal.New(errorcode.NonEmptyGroup, pipelineRuns)
	errPipelineCommit    = refusal.New(errorcode.UnknownMemberID, pipelineRuns)
	errPipelineJoin      = refusal.New(errorcode.InconsistentGroupProtocol, pipelineRuns)
	errPipelineHeartbeat = refusal.New(errorcode.GroupIDNotFound, pipelineRuns)
)

// pipelineInputs returns the topics that a group's running pipeline reads, or nil if it has none.
func (c *Coordinator) pipelineInputs(group string) []string {
	return owner.Inside(c.store).PipelineInputs(group)
}

func (c *Coordinator) hasPipeline(group string) bool { return c.pipelineInputs(group) != nil }

// checkPipeline returns an error if an event would make a client a member of a pipeline's group, or keep it one.
func (c *Coordinator) checkPipeline(group string, e membership.Event) error {
	if !c.hasPipeline(group) {
		return nil
	}
	switch e := e.(type) {
	case *membership.Join:
		return errPipelineJoin
	case *membership.ConsumerHeartbeat:
		if e.Epoch >= 0 { // A member that has joined before the pipeline may leave.
			return errPipelineHeartbeat
		}
	}
	return nil
}

// pipelineMember returns the member that stands for a group's running pipeline, or false if it has none.
func (c *Coordinator) pipelineMember(group string) (brokerstatus.Member, bool) {
	inputs := c.pipelineInputs(group)
	if inputs == nil {
		return brokerstatus.Member{}, false
	}
	m := brokerstatus.Member{ID: pipelineName, ClientID: pipelineName, Host: pipelineHost, AssignedKnown: true}
	for _, name := range inputs {
		t, _ := c.store.Topic(name) // A deleted input has no partitions, and ends the pipeline.
		for _, index := range t.Partitions {
			m.Assigned = append(m.Assigned, oncelog.TopicPartition{Topic: name, Index: index})
		}
	}
	return m, true
}

// describePipeline describes a group that has the given pipeline, in the encoding of Kafka's consumers.
func describePipeline(m brokerstatus.Member) membership.Description {
	var subscription kmsg.ConsumerMemberMetadata
	var assignment kmsg.ConsumerMemberAssignment
	for i, tp := range m.Assigned {
		if i == 0 || tp.Topic != m.Assigned[i-1].Topic {
			subscription.Topics = append(subscription.Topics, tp.Topic)
			assignment.Topics = append(assignment.Topics, kmsg.ConsumerMemberAssignmentTopic{Topic: tp.Topic})
		}
		last := &assignment.Topics[len(assignment.Topics)-1]
		last.Partitions = append(last.Partitions, tp.Index)
	}
	member := membership.MemberDescription{
		ID: m.ID, ClientID: m.ClientID, ClientHost: m.Host, Classic: true,
		Metadata: subscription.AppendTo(nil), Assignment: assignment.AppendTo(nil),
	}
	return membership.Description{
		State: membership.Stable, ProtocolType: "consumer", Protocol: pipelineName, Members: []membership.MemberDescription{member},
	}
}
