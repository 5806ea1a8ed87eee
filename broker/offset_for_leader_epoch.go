package broker

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/refusal"
	"github.com/oncelog/oncelog/log"
)

// offsetForLeaderEpoch answers OffsetForLeaderEpoch: where the records of a leader epoch end.
// Consumers ask it to find out whether records that they have read were truncated.
func offsetForLeaderEpoch(c *call, req *kmsg.OffsetForLeaderEpochRequest) *kmsg.OffsetForLeaderEpochResponse {
	resp := kmsg.NewPtrOffsetForLeaderEpochResponse()
	for _, t := range req.Topics {
		answers := kmsg.NewOffsetForLeaderEpochResponseTopic()
		answers.Topic = t.Topic
		for _, p := range t.Partitions {
			a := kmsg.NewOffsetForLeaderEpochResponseTopicPartition()
			a.Partition = p.Partition
			end, err := c.epochEnd(oncelog.TopicPartition{Topic: t.Topic, Index: p.Partition}, p.CurrentLeaderEpoch, p.LeaderEpoch)
			if a.ErrorCode = refusal.CodeOf(err); err == nil {
				a.LeaderEpoch, a.EndOffset = end.Epoch, end.EndOffset
			}
			answers.Partitions = append(answers.Partitions, a)
		}
		resp.Topics = append(resp.Topics, answers)
	}
	return resp
}

// epochEnd returns where a leader epoch of a partition ends. The client believes that current is the
// present one.
func (c *call) epochEnd(tp oncelog.TopicPartition, current, epoch int32) (end log.EpochEnd, err error) {
	if !c.access.canCluster(kmsg.ACLOperationClusterAction) {
		if err := c.access.mayTopic(kmsg.ACLOperationDescribe, tp.Topic); err != nil {
			return end, err
		}
	}
	p, err := c.store.Find(tp)
	if err == nil {
		err = c.checkEpoch(tp, current)
	}
	if err != nil {
		return end, err
	}
	return c.endOfEpoch(p, epoch)
}

// endOfEpoch returns where a leader epoch of a partition ends.
func (r *role) endOfEpoch(p *oncelog.Partition, epoch int32) (end log.EpochEnd, err error) {
	if r.cluster != nil {
		return endOfTerm(p, epoch, r.epoch())
	}
	epochs, err := p.Epochs()
	if err == nil && len(epochs) == 0 && epoch == 0 { // without records there is only the first epoch
		offsets, err := p.Offsets()
		return log.EpochEnd{Epoch: epoch, EndOffset: offsets.LogEnd}, err
	}
	if err != nil {
		return end, err
	}
	return p.EpochEnd(epoch)
}

// endOfTerm is endOfEpoch in a cluster. There each term is an epoch of each partition, also of one
// that got no records in it.
func endOfTerm(p *oncelog.Partition, epoch, term int32) (log.EpochEnd, error) {
	if epoch < 0 || epoch > term {
		return log.EpochEnd{Epoch: -1, EndOffset: -1}, nil
	}
	offsets, err := p.Offsets() // first: an epoch that begins in between is found below
	if err != nil {
		return log.EpochEnd{}, err
	}
	epochs, err := p.Epochs()
	for _, e := range epochs {
		if e.Epoch > epoch {
			return log.EpochEnd{Epoch: epoch, EndOffset: e.Start}, err
		}
	}
	return log.EpochEnd{Epoch: epoch, EndOffset: offsets.LogEnd}, err
}

// listedEpoch returns the leader epoch for the offset that ListOffsets found for a timestamp. The
// latest offset has the current epoch, also if it is the last stable one.
func (r *role) listedEpoch(p *oncelog.Partition, timestamp, offset int64) (int32, error) {
	if timestamp == latest {
		return r.leaderEpoch(p.Name())
	}
	epoch, err := p.EpochFor(offset)
	return max(epoch, 0), err
}

// divergence is the reason why a Fetch gets no records: the client has read some that the partition
// has lost.
type divergence struct {
	end     log.EpochEnd // up to where both have the same records
	offsets log.Frontiers
}

func (*divergence) Error() string { return "the client has records that the partition does not have" }

// fill completes the answer for the partition, which has no error code.
func (d *divergence) fill(a *kmsg.FetchResponseTopicPartition) {
	a.HighWatermark, a.LastStableOffset, a.LogStartOffset = d.offsets.HighWatermark, d.offsets.LastStable, d.offsets.LogStart
	a.DivergingEpoch.Epoch, a.DivergingEpoch.EndOffset = d.end.Epoch, d.end.EndOffset
}

// checkDivergence returns a *divergence if the record before offset cannot have the leader epoch
// that it had when the client read it.
func (r *role) checkDivergence(tp oncelog.TopicPartition, epoch int32, offset int64) error {
	p, err := r.store.Find(tp)
	if err != nil {
		return err
	}
	end, err := r.endOfEpoch(p, epoch)
	if err != nil {
		return err
	}
	offsets, err := p.Offsets()
	switch {
	case err != nil:
		return err
	case end.Epoch < 0 || offset < offsets.LogStart:
		return refusal.New(errorcode.OffsetOutOfRange, "the partition does not have the last fetched epoch or offset")
	case end.Epoch < epoch || end.EndOffset < offset:
		return &divergence{end, offsets}
	}
	return nil
}
