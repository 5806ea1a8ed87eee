package broker

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/refusal"
	"github.com/oncelog/oncelog/log"
)

// Timestamps with a meaning of their own, and the version of ListOffsets that brought each.
const (
	latest        = -1
	earliest      = -2
	greatest      = -3 // the record with the greatest timestamp
	earliestLocal = -4
	latestTiered  = -5
)

var timestampsSince = map[int64]int16{latest: 0, earliest: 0, greatest: 7, earliestLocal: 8, latestTiered: 9}

// searchBytes is charged for a search by time, which decompresses a batch of unknown size.
const searchBytes = batch.DefaultDecompressedMax

// listOffsets answers ListOffsets: where partitions begin and end, and lookups by time.
func listOffsets(c *call, req *kmsg.ListOffsetsRequest) *kmsg.ListOffsetsResponse {
	resp := kmsg.NewPtrListOffsetsResponse()
	isolation := oncelog.ReadUncommitted
	if req.IsolationLevel == 1 {
		isolation = oncelog.ReadCommitted
	}
	named := map[oncelog.TopicPartition]int{}
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			named[oncelog.TopicPartition{Topic: t.Topic, Index: p.Partition}]++
		}
	}
	for _, t := range req.Topics {
		answers := kmsg.NewListOffsetsResponseTopic()
		answers.Topic = t.Topic
		for _, p := range t.Partitions {
			a := kmsg.NewListOffsetsResponseTopicPartition()
			a.Partition = p.Partition
			tp := oncelog.TopicPartition{Topic: t.Topic, Index: p.Partition}
			err := c.access.mayTopic(kmsg.ACLOperationDescribe, tp.Topic)
			if err == nil && named[tp] > 1 {
				err = refusal.New(errorcode.InvalidRequest, "the request names the partition more than once")
			}
			if err == nil {
				err = c.listOffset(tp, &p, isolation, &a)
			}
			if err != nil {
				a.ErrorCode, a.Offset, a.Timestamp, a.LeaderEpoch = c.readCode(err), -1, -1, -1
			}
			answers.Partitions = append(answers.Partitions, a)
		}
		resp.Topics = append(resp.Topics, answers)
	}
	return resp
}

func (c *call) listOffset(tp oncelog.TopicPartition, p *kmsg.ListOffsetsRequestTopicPartition, isolation oncelog.Isolation, a *kmsg.ListOffsetsResponseTopicPartition) error {
	if since, known := timestampsSince[p.Timestamp]; p.Timestamp < 0 && (!known || c.version < since) {
		return refusal.New(errorcode.UnsupportedVersion, "the timestamp has no meaning in this version")
	}
	if err := c.checkEpoch(tp, p.CurrentLeaderEpoch); err != nil {
		return err
	}
	found, err := c.store.Find(tp)
	if err != nil {
		return err
	}
	if p.Timestamp >= 0 || p.Timestamp == greatest {
		defer c.memory.releaseTo(c.memory.claim.Held())
		if err := c.memory.Take(searchBytes); err != nil {
			return err
		}
	}
	if a.Timestamp, a.Offset, err = offsetFor(found, p.Timestamp, isolation); err == nil && a.Offset >= 0 {
		a.LeaderEpoch, err = c.listedEpoch(found, p.Timestamp, a.Offset)
	}
	return err
}

// offsetFor returns the record for a timestamp, or -1 if there is none.
func offsetFor(p *oncelog.Partition, timestamp int64, isolation oncelog.Isolation) (ms, offset int64, err error) {
	f, err := p.Offsets()
	if err != nil {
		return -1, -1, err
	}
	var found log.TimeOffset
	switch timestamp {
	case latest:
		if isolation == oncelog.ReadCommitted {
			return -1, f.LastStable, nil
		}
		return -1, f.HighWatermark, nil
	case earliest, earliestLocal:
		return -1, f.LogStart, nil
	case latestTiered:
		return -1, -1, nil
	case greatest:
		found, err = p.MaxTimestamp(isolation)
	default:
		found, err = p.OffsetForTime(timestamp, isolation)
	}
	return found.Timestamp, found.Offset, err
}
