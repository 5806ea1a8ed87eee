package consume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/client"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/topic"
	"github.com/oncelog/oncelog/log"
)

// remoteConsumer is one run of consume with a broker.
type remoteConsumer struct {
	*consumer
	client *kgo.Client
	admin  *kadm.Client
	moved  time.Time // of the last progress
	listed time.Time // when the partitions were last asked for
	level  kgo.IsolationLevel
	left   map[int32]*unprinted // partitions that are not printed to their end
	group  *membership          // nil: it joins none
}

// unprinted has the offsets [next, end) of a partition.
type unprinted struct{ next, end int64 }

// runRemote prints the records that a broker has.
func (c *consumer) runRemote(ctx context.Context) (err error) {
	r := &remoteConsumer{consumer: c, level: kgo.ReadUncommitted(), left: map[int32]*unprinted{}}
	if c.isolation == log.ReadCommitted {
		r.level = kgo.ReadCommitted()
	}
	// Markers show that the end of a partition is reached.
	options := []kgo.Opt{kgo.FetchIsolationLevel(r.level), kgo.KeepControlRecords(), kgo.ConsumeResetOffset(kgo.NoResetOffset())}
	if c.groupName != "" {
		r.group = &membership{remoteConsumer: r, ranges: map[int32]unprinted{}, starts: map[int32]int64{}, printed: map[int32]int64{}}
		options = append(options, r.group.options()...)
		options = append(options, kgo.MetadataMaxAge(listEvery))
	}
	if r.client, err = c.broker.Connect(ctx, options...); err != nil {
		return err
	}
	defer r.client.CloseAllowingRebalance()
	r.admin = kadm.NewClient(r.client)
	if err = c.broker.Within(ctx, r.assign); err == nil {
		err = r.printAll(ctx)
	}
	c.progress.Done()
	switch e := c.print.out.Flush(); {
	case e != nil:
		return fmt.Errorf("write the output: %w", e)
	case err == nil || ctx.Err() == nil:
		return err
	case c.follow:
		return nil
	}
	return errors.New("stopped")
}

// assign finds where to begin and to end in each partition, and starts fetching.
func (r *remoteConsumer) assign(ctx context.Context) error {
	name := r.source.topic
	d, err := client.TopicDetail(ctx, r.admin, name)
	if err != nil {
		return err
	}
	partitions := slices.Sorted(slices.Values(d.Partitions.Numbers()))
	if r.source.index != allPartitions {
		if !slices.Contains(partitions, r.source.index) {
			return fmt.Errorf("topic %q has no partition %d: it has 0 to %d", name, r.source.index, len(partitions)-1)
		}
		partitions = []int32{r.source.index}
	}
	r.print.placed, r.listed = len(partitions) > 1, time.Now()
	starts, ends, err := r.listOffsets(ctx)
	offsets := map[int32]kgo.Offset{}
	var outside []error
	for _, p := range partitions {
		start, hasStart := starts.Lookup(name, p)
		end, hasEnd := ends.Lookup(name, p)
		if failed := cmp.Or(start.Err, end.Err); failed != nil || !hasStart || !hasEnd {
			return fmt.Errorf("offsets of %s-%d: %w", name, p, cmp.Or(failed, err, errors.New("the broker returned none")))
		}
		at := start.Offset
		switch r.from.kind {
		case startLatest:
			at = end.Offset
		case startOffset:
			if at = min(max(r.from.at, start.Offset), end.Offset); at != r.from.at {
				outside = append(outside, fmt.Errorf("--from %d: %s-%d starts at %d and ends at %d", r.from.at, name, p, start.Offset, end.Offset))
			}
		}
		if end.Offset = r.endOf(end.Offset); r.group != nil {
			r.group.ranges[p] = unprinted{at, end.Offset}
		} else if at < end.Offset {
			offsets[p], r.left[p] = kgo.NewOffset().At(at), &unprinted{at, end.Offset}
		}
	}
	if len(outside) > 0 && len(outside) == len(partitions) {
		return outside[0]
	}
	for _, err := range outside {
		r.note("%v", err)
	}
	if r.group != nil {
		return r.group.join(ctx)
	}
	r.client.AddConsumePartitions(map[string]map[int32]kgo.Offset{name: offsets})
	return nil
}

// endOf returns where printing stops in a partition that ends there at the start.
func (r *remoteConsumer) endOf(end int64) int64 {
	if r.follow {
		return math.MaxInt64
	}
	return end
}

// more reports whether there may be records left to print.
func (r *remoteConsumer) more() bool {
	return len(r.left) > 0 || r.group != nil && (r.follow || r.group.waits())
}

// listOffsets returns the first offsets that --from allows, and the ends of what the isolation
// level shows. After an error some partitions are missing.
func (r *remoteConsumer) listOffsets(ctx context.Context) (starts, ends kadm.ListedOffsets, err error) {
	switch name := r.source.topic; r.from.kind {
	case startTime:
		starts, err = r.admin.ListOffsetsAfterMilli(ctx, max(r.from.at, 0), name)
	case startLocal:
		starts, err = r.admin.ListLocalLogStartOffsets(ctx, name)
	default:
		starts, err = r.admin.ListStartOffsets(ctx, name)
	}
	list := r.admin.ListEndOffsets
	if r.isolation == log.ReadCommitted {
		list = r.admin.ListCommittedOffsets
	}
	ends, endErr := list(ctx, r.source.topic)
	return starts, ends, cmp.Or(err, endErr)
}

// pollMax is how long consume waits for records before it checks whether any are left.
const pollMax = 500 * time.Millisecond

// printAll prints records until all partitions are at their end.
func (r *remoteConsumer) printAll(ctx context.Context) error {
	for r.moved = time.Now(); r.more() && !r.full(); {
		fetched, err := r.printNext(ctx)
		if r.group != nil {
			err = errors.Join(err, r.group.commit(ctx))
		}
		switch {
		case err != nil:
			return err
		case r.print.out.Failed() || r.follow && r.print.out.Flush() != nil:
			return ui.ErrOutput
		case r.follow && r.group == nil && r.source.index == allPartitions && time.Since(r.listed) > listEvery:
			_ = r.broker.Within(ctx, r.assignAdded) // --follow outlasts a broker that is away, and asks again
			r.listed = time.Now()
		case r.follow || fetched:
			r.moved = time.Now()
		default:
			// An error may pass, as when a leader changes.
			if err := r.broker.Within(ctx, r.skipHidden); r.more() && time.Since(r.moved) > r.broker.Timeout {
				return cmp.Or(err, r.broker.TimedOut())
			}
		}
	}
	if r.group != nil {
		return r.group.commit(ctx) // what skipHidden has moved past
	}
	return nil
}

// printNext prints the records that arrive within pollMax, and reports whether there were any.
func (r *remoteConsumer) printNext(ctx context.Context) (fetched bool, err error) {
	poll, cancel := context.WithTimeout(ctx, pollMax)
	fetches := r.client.PollFetches(poll)
	cancel()
	if r.group != nil {
		r.group.settle()
	}
	for record := range fetches.RecordsAll() {
		if err := r.printOne(record); err != nil {
			return true, err
		}
	}
	for _, e := range fetches.Errors() {
		switch session, ofGroup := errors.AsType[*kgo.ErrGroupSession](e.Err); {
		case ofGroup && r.follow && !isRefusal(session.Err): // the client joins again
		case ofGroup:
			return false, fmt.Errorf("group %q: %w", r.groupName, session.Err)
		case !errors.Is(e.Err, context.DeadlineExceeded):
			return false, fmt.Errorf("read %s-%d: %w", r.source.topic, e.Partition, e.Err)
		}
	}
	return !fetches.Empty(), nil
}

// listEvery is how often --follow asks for new partitions.
const listEvery = 2 * time.Second

// assignAdded starts fetching the partitions that were added to the topic, from their start.
func (r *remoteConsumer) assignAdded(ctx context.Context) error {
	d, err := client.TopicDetail(ctx, r.admin, r.source.topic)
	if err != nil {
		return err
	}
	for p := range d.Partitions {
		if r.left[p] == nil {
			r.note("%s-%d is new: reading it too", d.Topic, p)
			r.left[p], r.print.placed = &unprinted{0, math.MaxInt64}, true
			r.client.AddConsumePartitions(map[string]map[int32]kgo.Offset{d.Topic: {p: kgo.NewOffset().AtStart()}})
		}
	}
	return nil
}

// moveTo sets the next offset of a partition, and stops fetching it at its end.
func (r *remoteConsumer) moveTo(partition int32, next int64) {
	left := r.left[partition]
	if r.group != nil {
		r.group.printed[partition] = min(next, left.end)
	}
	if left.next = next; next >= left.end {
		delete(r.left, partition)
		r.client.PauseFetchPartitions(map[string][]int32{r.source.topic: {partition}})
	}
}

func (r *remoteConsumer) printOne(k *kgo.Record) error {
	left := r.left[k.Partition]
	if left == nil || r.full() {
		return nil
	}
	if r.moveTo(k.Partition, k.Offset+1); k.Offset >= left.end || k.Attrs.IsControl() {
		return nil
	}
	headers, err := storedHeaders(k.Headers)
	if err != nil {
		return err
	}
	record := batch.Record{Offset: k.Offset, Timestamp: k.Timestamp.UnixMilli(), Key: k.Key, Value: k.Value, Headers: headers}
	timestamps := batch.CreateTime
	if k.Attrs.TimestampType() > 0 {
		timestamps = batch.LogAppendTime
	}
	r.print.record(topic.Partition{Topic: k.Topic, Index: k.Partition}, &record, timestamps, k.LeaderEpoch)
	r.shown++
	r.progress.Add(k.Topic, int64(len(k.Key)+len(k.Value)))
	return nil
}

// storedHeaders returns headers in the form that the records of a batch have.
func storedHeaders(from []kgo.RecordHeader) (batch.Headers, error) {
	if len(from) == 0 {
		return batch.Headers{}, nil
	}
	headers := make([]batch.RecordHeader, len(from))
	for i, h := range from {
		headers[i] = batch.RecordHeader(h)
	}
	var builder batch.Builder
	builder.Reset(nil, batch.Plain)
	builder.Add(0, nil, nil, headers...)
	b, err := builder.Finish()
	if err != nil {
		return batch.Headers{}, err
	}
	var records batch.Records
	records.Reset(b)
	records.Next()
	return records.Record().Headers, records.Err()
}

// skipHidden moves past offsets that have nothing for a consumer, because their records are aborted
// or compacted. The client skips those without notice, so an end behind them would never be reached.
func (r *remoteConsumer) skipHidden(ctx context.Context) error {
	d, err := client.TopicDetail(ctx, r.admin, r.source.topic)
	if err != nil {
		return err
	}
	for p, left := range r.left {
		for before := int64(-1); before < left.next && left.next < left.end; {
			before = left.next
			next, err := r.nextVisible(ctx, &d, p, before)
			if err != nil {
				return fmt.Errorf("read %s-%d: %w", d.Topic, p, err)
			}
			if r.moveTo(p, next); next > before {
				r.moved = time.Now()
			}
		}
	}
	return nil
}

// nextVisible fetches once from an offset. It returns the offset of the first record that the client
// would return, or the offset after what it fetched.
func (r *remoteConsumer) nextVisible(ctx context.Context, d *kadm.TopicDetail, partition int32, from int64) (int64, error) {
	p, request := kmsg.NewFetchRequestTopicPartition(), kmsg.NewPtrFetchRequest()
	p.Partition, p.FetchOffset, p.PartitionMaxBytes = partition, from, log.DefaultReadBytes
	request.IsolationLevel = int8(r.isolation)
	request.Topics = []kmsg.FetchRequestTopic{{Topic: d.Topic, TopicID: d.ID, Partitions: []kmsg.FetchRequestTopicPartition{p}}}
	response, err := request.RequestWith(ctx, r.client.Broker(int(d.Partitions[partition].Leader)))
	if err != nil {
		return from, err
	}
	if len(response.Topics) == 0 || len(response.Topics[0].Partitions) == 0 {
		return from, kerr.ErrorForCode(response.ErrorCode)
	}
	o := kgo.ProcessFetchPartitionOpts{Topic: d.Topic, Partition: partition, Offset: from, IsolationLevel: r.level}
	fetched, next := kgo.ProcessFetchPartition(o, &response.Topics[0].Partitions[0], kgo.DefaultDecompressor(), nil)
	if len(fetched.Records) > 0 {
		next = fetched.Records[0].Offset
	}
	return next, fetched.Err
}
