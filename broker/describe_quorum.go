package broker

import (
	"encoding/json"
	"net"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/refusal"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/internal/cluster/member"
)

// describeQuorum answers DescribeQuorum: the nodes of a cluster, or this broker as the only controller.
func describeQuorum(c *call, req *kmsg.DescribeQuorumRequest) *kmsg.DescribeQuorumResponse {
	resp := kmsg.NewPtrDescribeQuorumResponse()
	if err := c.access.mayCluster(kmsg.ACLOperationDescribe); err != nil {
		resp.ErrorCode, resp.ErrorMessage = refusal.CodeOf(err), message(err)
		return resp
	}
	// As in Kafka, the request is for the one partition of the metadata topic, and nothing else.
	known := len(req.Topics) == 1 && req.Topics[0].Topic == member.MetadataTopic &&
		len(req.Topics[0].Partitions) == 1 && req.Topics[0].Partitions[0].Partition == 0
	for _, t := range req.Topics {
		answers := kmsg.NewDescribeQuorumResponseTopic()
		answers.Topic = t.Topic
		for _, p := range t.Partitions {
			a := kmsg.NewDescribeQuorumResponseTopicPartition()
			if a.Partition = p.Partition; !known {
				a.ErrorCode = errorcode.UnknownTopicOrPartition
				a.ErrorMessage = nullable("ask for partition 0 of " + member.MetadataTopic + ", and for no other")
			}
			answers.Partitions = append(answers.Partitions, a)
		}
		resp.Topics = append(resp.Topics, answers)
	}
	if known && c.cluster == nil {
		c.describeAlone(resp)
	} else if known {
		c.describeMembers(resp)
		c.addStatus(req, resp)
	}
	return resp
}

// describeAlone describes the quorum of a broker without a cluster.
func (c *call) describeAlone(resp *kmsg.DescribeQuorumResponse) {
	a, voter := &resp.Topics[0].Partitions[0], kmsg.NewDescribeQuorumResponseTopicPartitionReplicaState()
	voter.ReplicaID = c.topology.node()
	a.LeaderID, a.CurrentVoters = c.topology.node(), append(a.CurrentVoters, voter)
	resp.Nodes = append(resp.Nodes, quorumNode(c.topology.node(), c.endpoints().address(c.topology.node())))
}

func quorumNode(id int32, at address) kmsg.DescribeQuorumResponseNode {
	return kmsg.DescribeQuorumResponseNode{NodeID: id, Listeners: []kmsg.DescribeQuorumResponseNodeListener{{Name: "CONTROLLER", Host: at.host, Port: uint16(at.port)}}}
}

// describeMembers describes the Raft log and its members. Standbys and joining nodes are observers.
func (c *call) describeMembers(resp *kmsg.DescribeQuorumResponse) {
	a, v := &resp.Topics[0].Partitions[0], c.cluster.look()
	a.LeaderID, a.LeaderEpoch, a.HighWatermark = v.Leader, v.Term, int64(v.Commit)
	if v.Leader < 0 {
		a.ErrorCode, a.ErrorMessage = errorcode.NotLeaderOrFollower, message(c.errAbsent(toPartition))
	}
	for _, m := range v.all() {
		state := kmsg.NewDescribeQuorumResponseTopicPartitionReplicaState()
		state.ReplicaID, state.ReplicaDirectoryID, state.LogEndOffset = m.Node, directoryID(&m), -1
		state.LastFetchTimestamp, state.LastCaughtUpTimestamp = -1, -1
		if !m.LastContact.IsZero() {
			state.LogEndOffset, state.LastFetchTimestamp = int64(m.Last), m.LastContact.UnixMilli()
		}
		if m.InSync {
			state.LastCaughtUpTimestamp = state.LastFetchTimestamp
		} else if standby, _ := v.Standby(m.Node); !standby.CurrentAt.IsZero() {
			state.LastCaughtUpTimestamp = standby.CurrentAt.UnixMilli()
		}
		if m.Voter {
			a.CurrentVoters = append(a.CurrentVoters, state)
		} else {
			a.Observers = append(a.Observers, state)
		}
		host, text, _ := net.SplitHostPort(m.Address) // it was checked
		port, _ := strconv.ParseUint(text, 10, 16)
		resp.Nodes = append(resp.Nodes, quorumNode(m.Node, address{host, int32(port)}))
	}
}

// addStatus adds what Kafka's fields have no room for, if the request asks for it.
func (c *call) addStatus(req *kmsg.DescribeQuorumRequest, resp *kmsg.DescribeQuorumResponse) {
	if _, asked := findTag(&req.UnknownTags, member.StatusTag); asked {
		text, _ := json.Marshal((*cluster.Node)(c.cluster.member).Status()) // no field can fail
		resp.UnknownTags.Set(member.StatusTag, text)
	}
}
