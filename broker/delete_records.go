package broker

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/refusal"
)

// deleteRecords answers DeleteRecords, which moves the start of partitions.
func deleteRecords(c *call, req *kmsg.DeleteRecordsRequest) *kmsg.DeleteRecordsResponse {
	resp := kmsg.NewPtrDeleteRecordsResponse()
	for _, t := range req.Topics {
		answers := kmsg.NewDeleteRecordsResponseTopic()
		answers.Topic = t.Topic
		for _, p := range t.Partitions {
			a := kmsg.NewDeleteRecordsResponseTopicPartition()
			a.Partition = p.Partition
			start, err := c.deleteBelow(oncelog.TopicPartition{Topic: t.Topic, Index: p.Partition}, p.Offset)
			if a.LowWatermark, a.ErrorCode = start, refusal.CodeOf(err); err != nil {
				a.LowWatermark = -1
			}
			answers.Partitions = append(answers.Partitions, a)
		}
		resp.Topics = append(resp.Topics, answers)
	}
	return resp
}

// deleteBelow deletes the records below an offset, and returns where the partition starts then.
// -1 means all records that consumers see.
func (c *call) deleteBelow(tp oncelog.TopicPartition, offset int64) (int64, error) {
	if err := c.access.mayTopic(kmsg.ACLOperationDelete, tp.Topic); err != nil {
		return 0, err
	}
	if tp.Internal() {
		return 0, refusal.New(errorcode.InvalidTopic, "the topic holds the state of transactions or groups")
	}
	p, err := c.store.Find(tp)
	if err != nil {
		return 0, err
	}
	start, err := p.DeleteRecords(c.ctx, offset)
	return start, c.audit.logChange(err, recordsDeleted, "partition", tp.String(), "log_start", start)
}

func refuseDeleteRecords(_ *call, req *kmsg.DeleteRecordsRequest, reason *refusal.Error) reply {
	resp := withEachRefused(kmsg.NewPtrDeleteRecordsResponse(), req, reason)
	for _, t := range resp.Topics {
		for i := range t.Partitions {
			t.Partitions[i].LowWatermark = -1
		}
	}
	return ready(resp)
}
