package broker

import (
	"context"
	"errors"
	"slices"
	"time"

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
	firstPending  = -6 // the first offset that has yet to be uploaded
)

var timestampsSince = map[int64]int16{latest: 0, earliest: 0, greatest: 7, earliestLocal: 8, latestTiered: 9, firstPending: 11}

// listOffsetsTimeout is the first version of ListOffsets with a timeout.
const listOffsetsTimeout = 10

// searchFirst is the decompressed size of a batch for which a search by time reserves memory at first.
const searchFirst = batch.DefaultDecompressedMax >> 8

// bucketWaitMax limits the wait of a request for searches in the bucket. It is well below the timeouts
// of clients, so that they get the answers for the other partitions.
const bucketWaitMax = 10 * time.Second

// offsetQuery is one partition of a ListOffsets request, with its answer.
type offsetQuery struct {
	partition oncelog.TopicPartition
	asked     *kmsg.ListOffsetsRequestTopicPartition
	isolation oncelog.Isolation
	answer    *kmsg.ListOffsetsResponseTopicPartition
	retry     <-chan struct{} // set while the search waits for the bucket
}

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
	var waiting []offsetQuery
	for _, t := range req.Topics {
		answers := kmsg.NewListOffsetsResponseTopic()
		answers.Topic, answers.Partitions = t.Topic, make([]kmsg.ListOffsetsResponseTopicPartition, len(t.Partitions))
		for i := range t.Partitions {
			tp := oncelog.TopicPartition{Topic: t.Topic, Index: t.Partitions[i].Partition}
			q := offsetQuery{partition: tp, asked: &t.Partitions[i], isolation: isolation, answer: &answers.Partitions[i]}
			q.answer.Default()
			q.answer.Partition = tp.Index
			err := c.access.mayTopic(kmsg.ACLOperationDescribe, tp.Topic)
			if err == nil && named[tp] > 1 {
				err = refusal.New(errorcode.InvalidRequest, "the request names the partition more than once")
			}
			if err == nil {
				err = c.listOffset(&q)
			}
			if c.failOffset(&q, err); q.retry != nil {
				waiting = append(waiting, q)
			}
		}
		resp.Topics = append(resp.Topics, answers)
	}
	if len(waiting) > 0 {
		c.awaitSearches(req, waiting)
	}
	return resp
}

// failOffset puts an error into the answer. It does nothing for nil.
func (c *call) failOffset(q *offsetQuery, err error) {
	if a := q.answer; err != nil {
		a.ErrorCode, a.Offset, a.Timestamp, a.LeaderEpoch = c.readCode(err), -1, -1, -1
	}
}

// awaitSearches repeats the searches that need the bucket until they have answers. Their downloads run
// concurrently, and the request holds no memory for a search while it waits.
func (c *call) awaitSearches(req *kmsg.ListOffsetsRequest, waiting []offsetQuery) {
	wait := bucketWaitMax
	if req.Version >= listOffsetsTimeout && req.TimeoutMillis > 0 {
		wait = min(wait, time.Duration(req.TimeoutMillis)*time.Millisecond)
	}
	ctx, stop := c.untilStop(c.ctx)
	defer stop()
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	for len(waiting) > 0 {
		select {
		case <-waiting[0].retry: // it is closed no later than the others
		case <-ctx.Done():
		}
		for i := range waiting {
			if q := &waiting[i]; ctx.Err() == nil {
				c.failOffset(q, c.listOffset(q))
			} else {
				q.retry = nil
				c.failOffset(q, ctx.Err())
			}
		}
		waiting = slices.DeleteFunc(waiting, func(q offsetQuery) bool { return q.retry == nil })
	}
}

// listOffset fills the answer of a query, or sets its retry.
func (c *call) listOffset(q *offsetQuery) error {
	timestamp, a := q.asked.Timestamp, q.answer
	q.retry = nil
	if since, known := timestampsSince[timestamp]; timestamp < 0 && (!known || c.version < since) {
		return refusal.New(errorcode.UnsupportedVersion, "the timestamp has no meaning in this version")
	}
	if err := c.checkEpoch(q.partition, q.asked.CurrentLeaderEpoch); err != nil {
		return err
	}
	p, err := c.store.Find(q.partition)
	if err != nil {
		return err
	}
	found := log.TimeOffset{Timestamp: -1}
	switch {
	case timestamp >= 0 || timestamp == greatest:
		search := oncelog.TimeSearch{Timestamp: timestamp, Greatest: timestamp == greatest, Isolation: q.isolation}
		found, q.retry, err = c.searchByTime(p, search)
	case timestamp == firstPending:
		config, _ := c.store.TopicConfig(q.partition.Topic)
		found.Offset, err = firstPendingOf(p, config.Tiered)
	default:
		found.Offset, err = boundaryFor(p, timestamp, q.isolation)
	}
	if a.Timestamp, a.Offset = found.Timestamp, found.Offset; err == nil && a.Offset >= 0 {
		a.LeaderEpoch, err = c.listedEpoch(p, timestamp, a.Offset)
	}
	return err
}

// searchByTime searches a partition within the memory of the request. The size of the batches is not known before they
// are decompressed, so it begins with little memory, and searches again with more if that is not enough.
func (c *call) searchByTime(p *oncelog.Partition, search oncelog.TimeSearch) (log.TimeOffset, <-chan struct{}, error) {
	stored, err := p.BatchBytesMax()
	if err != nil { // A partition that takes no appends may still be read.
		stored = batch.DefaultSizeMax
	}
	held := c.memory.claim.Held()
	for limit := searchFirst; ; limit *= 4 {
		last := limit >= batch.DefaultDecompressedMax
		search.DecompressedMax = limit
		bytes := stored + 2*limit // The buffer grows in steps.
		if last {
			search.DecompressedMax = 0
			bytes = stored + limit
		}
		if err := c.memory.reserve(bytes); err != nil {
			return log.TimeOffset{}, nil, err
		}
		found, retry, err := p.TrySearch(search)
		c.memory.releaseTo(held)
		if last || !errors.Is(err, batch.ErrDecompressedTooLarge) {
			return found, retry, err
		}
	}
}

// firstPendingOf returns the first offset of a partition that is not in the bucket yet, or -1 if it is not tiered.
func firstPendingOf(p *oncelog.Partition, tiered bool) (int64, error) {
	f, err := p.Offsets()
	if err != nil || !tiered {
		return -1, err
	}
	tier := p.Tier()
	return max(tier.End, f.LogStart), tier.Err
}

// boundaryFor returns the offset for a timestamp that names a boundary of a partition, or -1 if there is none.
func boundaryFor(p *oncelog.Partition, timestamp int64, isolation oncelog.Isolation) (int64, error) {
	if timestamp == earliestLocal || timestamp == latestTiered {
		tier := p.Tier()
		if timestamp == earliestLocal {
			return tier.LocalStart, tier.Err
		}
		return max(tier.End-1, -1), tier.Err // the last offset in the bucket
	}
	f, err := p.Offsets()
	switch {
	case err != nil:
		return -1, err
	case timestamp == earliest:
		return f.LogStart, nil
	case isolation == oncelog.ReadCommitted:
		return f.LastStable, nil
	}
	return f.HighWatermark, nil
}
