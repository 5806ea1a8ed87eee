package broker

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/refusal"
)

// electLeaders answers ElectLeaders: every partition has its leader. When all partitions are asked
// for, Kafka names only those with an election or an error, which are none.
func electLeaders(c *call, req *kmsg.ElectLeadersRequest) *kmsg.ElectLeadersResponse {
	resp := kmsg.NewPtrElectLeadersResponse()
	refused := c.access.mayCluster(kmsg.ACLOperationAlter)
	if refused == nil && req.ElectionType != 0 && req.ElectionType != 1 {
		refused = refusal.New(errorcode.InvalidRequest, "the types of elections are 0 (preferred) and 1 (unclean)")
	}
	resp.ErrorCode = refusal.CodeOf(refused)
	for _, t := range req.Topics {
		answers := kmsg.NewElectLeadersResponseTopic()
		answers.Topic = t.Topic
		for _, i := range t.Partitions {
			err := refused
			if err == nil {
				_, err = c.store.Find(oncelog.TopicPartition{Topic: t.Topic, Index: i})
			}
			if err == nil {
				err = refusal.New(errorcode.ElectionNotNeeded, "the partition has its preferred leader")
			}
			a := kmsg.NewElectLeadersResponseTopicPartition()
			a.Partition, a.ErrorCode, a.ErrorMessage = i, refusal.CodeOf(err), message(err)
			answers.Partitions = append(answers.Partitions, a)
		}
		resp.Topics = append(resp.Topics, answers)
	}
	return resp
}

// listReassignments answers ListPartitionReassignments: there are none.
func listReassignments(c *call, _ *kmsg.ListPartitionReassignmentsRequest) *kmsg.ListPartitionReassignmentsResponse {
	resp := kmsg.NewPtrListPartitionReassignmentsResponse()
	err := c.access.mayCluster(kmsg.ACLOperationDescribe)
	resp.ErrorCode, resp.ErrorMessage = refusal.CodeOf(err), message(err)
	return resp
}
