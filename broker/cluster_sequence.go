package broker

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
)

// A partition takes any sequence from a producer that it does not know. So if a node refuses or loses
// the first batch, begins to lead, and takes the second one, which was on its way, the first is out of
// order for ever. The node closes the connection instead, and the client sends both again.

// producing records in which roles a connection has sent Produce.
type producing struct {
	last    int64 // role.serial; 0: none
	several bool
}

// mayOvertake reports whether a request has a batch that could be stored before an earlier one.
func (c *call) mayOvertake(req *kmsg.ProduceRequest) bool {
	p := &c.conn.producing
	p.several = p.several || p.last != 0 && p.last != c.serial
	if p.last = c.serial; !p.several || c.absent != nil {
		return false
	}
	for _, t := range req.Topics {
		name, _ := c.topicName(t.Topic, t.TopicID, req.Version >= produceByID) // without a name it is not found below
		for _, records := range t.Partitions {
			b := batch.Batch(records.Records)
			if len(b) < batch.HeaderSize || b.ProducerID() < 0 || b.BaseSequence() == 0 {
				continue
			}
			if partition, err := c.store.Find(oncelog.TopicPartition{Topic: name, Index: records.Partition}); err == nil {
				if _, known, err := partition.Producer(b.ProducerID()); err == nil && !known {
					return true
				}
			}
		}
	}
	return false
}
