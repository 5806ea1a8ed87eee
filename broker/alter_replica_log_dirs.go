package broker

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/refusal"
)

// alterReplicaLogDirs answers AlterReplicaLogDirs, which moves partitions to another directory. The
// store has one, where they are already.
func alterReplicaLogDirs(c *call, req *kmsg.AlterReplicaLogDirsRequest) *kmsg.AlterReplicaLogDirsResponse {
	resp := kmsg.NewPtrAlterReplicaLogDirsResponse()
	denied := c.access.mayCluster(kmsg.ACLOperationAlter)
	for _, dir := range req.Dirs {
		for _, t := range dir.Topics {
			answers := kmsg.NewAlterReplicaLogDirsResponseTopic()
			answers.Topic = t.Topic
			for _, i := range t.Partitions {
				err := denied
				if err == nil && dir.Dir != c.store.Dir() {
					err = refusal.New(errorcode.LogDirNotFound, "the broker has no such directory")
				}
				if err == nil {
					_, err = c.store.Find(oncelog.TopicPartition{Topic: t.Topic, Index: i})
				}
				a := kmsg.NewAlterReplicaLogDirsResponseTopicPartition()
				a.Partition, a.ErrorCode = i, refusal.CodeOf(err)
				answers.Partitions = append(answers.Partitions, a)
			}
			resp.Topics = append(resp.Topics, answers)
		}
	}
	return resp
}
