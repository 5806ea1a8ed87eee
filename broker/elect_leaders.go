package broker

import (
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/refusal"
)

// Types of elections (KIP-460).
const (
	preferredElection = 0
	uncleanElection   = 1
)

var (
	errNoElection   = refusal.New(errorcode.ElectionNotNeeded, "the partition has its preferred leader")
	errNotPreferred = refusal.New(errorcode.PreferredLeaderNotAvailable,
		"one node leads all partitions: move the leadership with 'oncelog cluster lead'")
)

// electLeaders answers ElectLeaders, and elects none. The first virtual broker of a partition leads it already,
// and a cluster cannot move the leadership of a single partition.
func electLeaders(c *call, req *kmsg.ElectLeadersRequest) *kmsg.ElectLeadersResponse {
	resp := kmsg.NewPtrElectLeadersResponse()
	refused := c.access.mayCluster(kmsg.ACLOperationAlter)
	if refused == nil && req.ElectionType != preferredElection && req.ElectionType != uncleanElection {
		refused = refusal.New(errorcode.InvalidRequest, "the types of elections are 0 (preferred) and 1 (unclean)")
	}
	resp.ErrorCode = refusal.CodeOf(refused)
	var unmet map[string][]int32
	if refused == nil && req.ElectionType == preferredElection {
		unmet = c.withOtherLeader()
	}
	asked := req.Topics
	if asked == nil { // of all partitions, Kafka names only those with an election or an error
		for _, name := range slices.Sorted(maps.Keys(unmet)) {
			asked = append(asked, kmsg.ElectLeadersRequestTopic{Topic: name, Partitions: unmet[name]})
		}
	}
	for _, t := range asked {
		answers := kmsg.NewElectLeadersResponseTopic()
		answers.Topic = t.Topic
		for _, i := range t.Partitions {
			err := refused
			if err == nil {
				_, err = c.store.Find(oncelog.TopicPartition{Topic: t.Topic, Index: i})
			}
			if _, found := slices.BinarySearch(unmet[t.Topic], i); err == nil && found {
				err = errNotPreferred
			} else if err == nil {
				err = errNoElection
			}
			a := kmsg.NewElectLeadersResponseTopicPartition()
			a.Partition, a.ErrorCode, a.ErrorMessage = i, refusal.CodeOf(err), message(err)
			answers.Partitions = append(answers.Partitions, a)
		}
		resp.Topics = append(resp.Topics, answers)
	}
	return resp
}

// withOtherLeader returns the sorted partitions of each topic whose first replica is not their leader.
func (r *role) withOtherLeader() map[string][]int32 {
	if r.cluster == nil {
		return nil
	}
	found := map[string][]int32{}
	for _, info := range r.store.Topics() {
		placed := r.placementOf(&info.Config)
		for i := range int32(len(placed.Assigned)) {
			if placed.replicas(i)[0] != placed.leader {
				found[info.Name] = append(found[info.Name], i)
			}
		}
	}
	return found
}

// listReassignments answers ListPartitionReassignments: there are none.
func listReassignments(c *call, _ *kmsg.ListPartitionReassignmentsRequest) *kmsg.ListPartitionReassignmentsResponse {
	resp := kmsg.NewPtrListPartitionReassignmentsResponse()
	err := c.access.mayCluster(kmsg.ACLOperationDescribe)
	resp.ErrorCode, resp.ErrorMessage = refusal.CodeOf(err), message(err)
	return resp
}
