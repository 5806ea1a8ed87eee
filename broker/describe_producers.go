package broker

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker/internal/refusal"
)

// describeProducers answers DescribeProducers: what partitions remember of their producers.
func describeProducers(c *call, req *kmsg.DescribeProducersRequest) *kmsg.DescribeProducersResponse {
	resp := kmsg.NewPtrDescribeProducersResponse()
	for _, t := range req.Topics {
		answers := kmsg.NewDescribeProducersResponseTopic()
		answers.Topic = t.Topic
		invalid := oncelog.CheckTopicName(t.Topic)
		for _, i := range t.Partitions {
			a := kmsg.NewDescribeProducersResponseTopicPartition()
			a.Partition = i
			producers, err := c.producersOf(oncelog.TopicPartition{Topic: t.Topic, Index: i})
			if invalid != nil {
				err = invalid
			}
			a.ActiveProducers, a.ErrorCode, a.ErrorMessage = producers, refusal.CodeOf(err), message(err)
			if !c.memory.affords(&producers) {
				return resp
			}
			answers.Partitions = append(answers.Partitions, a)
		}
		resp.Topics = append(resp.Topics, answers)
	}
	return resp
}

// producersOf returns what a partition remembers of its producers.
func (c *call) producersOf(tp oncelog.TopicPartition) (list []kmsg.DescribeProducersResponseTopicPartitionActiveProducer, err error) {
	if err := c.access.mayTopic(kmsg.ACLOperationRead, tp.Topic); err != nil {
		return nil, err
	}
	p, err := c.store.Find(tp)
	if err != nil {
		return nil, err
	}
	producers, err := p.Producers()
	for _, p := range producers {
		x := kmsg.NewDescribeProducersResponseTopicPartitionActiveProducer()
		x.ProducerID, x.ProducerEpoch, x.LastSequence = p.Producer.ID, int32(p.Producer.Epoch), p.LastSequence
		x.LastTimestamp, x.CoordinatorEpoch, x.CurrentTxnStartOffset = p.LastTimestamp, p.CoordinatorEpoch, p.TxnFirst
		list = append(list, x)
	}
	return list, err
}
