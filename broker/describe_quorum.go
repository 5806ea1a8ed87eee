package broker

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/broker/errorcode"
)

// metadataTopic is the topic in which a Kafka cluster keeps its metadata. Here there is none: the
// store has it.
const metadataTopic = "__cluster_metadata"

// describeQuorum answers DescribeQuorum: this broker is the only controller.
func describeQuorum(c *call, req *kmsg.DescribeQuorumRequest) *kmsg.DescribeQuorumResponse {
	resp := kmsg.NewPtrDescribeQuorumResponse()
	if err := c.mayCluster(kmsg.ACLOperationDescribe); err != nil {
		resp.ErrorCode, resp.ErrorMessage = codeOf(err), message(err)
		return resp
	}
	// As in Kafka, the request is for the one partition of the metadata topic, and nothing else.
	known := len(req.Topics) == 1 && req.Topics[0].Topic == metadataTopic &&
		len(req.Topics[0].Partitions) == 1 && req.Topics[0].Partitions[0].Partition == 0
	for _, t := range req.Topics {
		answers := kmsg.NewDescribeQuorumResponseTopic()
		answers.Topic = t.Topic
		for _, p := range t.Partitions {
			a := kmsg.NewDescribeQuorumResponseTopicPartition()
			a.Partition, a.ErrorCode = p.Partition, errorcode.UnknownTopicOrPartition
			if known {
				voter := kmsg.NewDescribeQuorumResponseTopicPartitionReplicaState()
				voter.ReplicaID = c.node()
				a.ErrorCode, a.LeaderID, a.CurrentVoters = errorcode.None, c.node(), append(a.CurrentVoters, voter)
			}
			answers.Partitions = append(answers.Partitions, a)
		}
		resp.Topics = append(resp.Topics, answers)
	}
	if !known {
		return resp
	}
	at, node := c.address(c.node()), kmsg.NewDescribeQuorumResponseNode()
	node.NodeID = c.node()
	node.Listeners = []kmsg.DescribeQuorumResponseNodeListener{{Name: "CONTROLLER", Host: at.host, Port: uint16(at.port)}}
	resp.Nodes = append(resp.Nodes, node)
	return resp
}
