package broker

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/refusal"
	"github.com/oncelog/oncelog/internal/cluster/node"
)

// A partition takes any sequence from a producer that it does not know. So if the second batch of a new
// producer is stored first, the first one is out of order for ever. A change of the leader causes that in
// two ways:
//
//   - A node refuses or loses the first batch, begins to lead, and gets the second one on the same
//     connection. It closes that connection, and the client sends both again.
//   - The first batch waits at a former leader that hangs, and the client sends the second one to the new
//     leader. That refuses the batch with a retriable error until the first one has arrived. A producer
//     that the partition has forgotten looks the same, so the refusals end after overtakeTime.

// overtakeTime is longer than the default request timeout of clients, after which they send the first
// batch again.
const overtakeTime = 35 * time.Second

var errOvertakes = refusal.New(errorcode.NotEnoughReplicas,
	"an earlier batch of the producer may still be waiting at the former leader")

// orderedUntil returns until when a role that begins to lead must expect batches that overtake others. It
// is zero if there is no sign of a former leader.
func (v *view) orderedUntil() time.Time {
	if v.Elections > 1 || slices.ContainsFunc(v.Members, func(m node.MemberStatus) bool { return !m.Alive }) {
		return time.Now().Add(overtakeTime)
	}
	return time.Time{}
}

// checkOrder returns errOvertakes for a batch whose predecessor may be waiting at a former leader.
func (r *role) checkOrder(tp oncelog.TopicPartition, b batch.Batch) error {
	if !r.orderedUntil.IsZero() && time.Until(r.orderedUntil) > 0 && r.lacksPredecessor(tp, b) {
		return errOvertakes
	}
	return nil
}

// lacksPredecessor reports whether a batch is not the first of its producer, and the partition has none of it.
func (r *role) lacksPredecessor(tp oncelog.TopicPartition, b batch.Batch) bool {
	if len(b) < batch.HeaderSize || b.ProducerID() < 0 || b.BaseSequence() <= 0 {
		return false
	}
	partition, err := r.store.Find(tp)
	if err != nil {
		return false
	}
	_, known, err := partition.Producer(b.ProducerID())
	return err == nil && !known
}

// producing records in which roles a connection has sent Produce.
type producing struct {
	last    int64 // role.serial; 0: none
	several bool
}

// mayOvertake reports whether a request has a batch that could be stored before an earlier one.
func (r *routing) mayOvertake(req *kmsg.ProduceRequest) bool {
	p := &r.q.conn.producing
	p.several = p.several || p.last != 0 && p.last != r.call.serial
	if p.last = r.call.serial; !p.several || r.refused != nil {
		return false
	}
	for _, t := range req.Topics {
		// without a name it is not found below
		name, _ := r.call.topicName(t.Topic, t.TopicID, req.Version >= produceByID)
		for _, records := range t.Partitions {
			if r.call.lacksPredecessor(oncelog.TopicPartition{Topic: name, Index: records.Partition}, records.Records) {
				return true
			}
		}
	}
	return false
}
