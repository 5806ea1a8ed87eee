package consume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/client"
	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/internal/partition/topic"
)

// listedPartition has the offsets that the broker lists for a partition at the start.
type listedPartition struct {
	topic.Partition
	start int64 // the first offset that --from allows
	until int64 // the answer for the time of --until, if that is a time
	end   int64 // the end of what the isolation level shows
	high  int64 // the high watermark
}

// assign finds where to begin and to end in each partition, and starts fetching.
func (r *remoteConsumer) assign(ctx context.Context) error {
	var partitions []listedPartition
	err := r.broker.Within(ctx, func(ctx context.Context) error {
		for _, name := range r.source.topics {
			more, err := r.awaitPartitions(ctx, name)
			if err != nil {
				return err
			}
			partitions = append(partitions, more...)
		}
		return nil
	})
	if err != nil {
		return err
	}
	r.print.placed, r.listed = len(partitions) > 1, time.Now()
	var outside []error
	for _, p := range partitions {
		if at := r.from.at; r.from.kind == startOffset && (at < p.start || at > p.high) {
			outside = append(outside, fmt.Errorf("--from %d: %s starts at %d and ends at %d", at, p, p.start, p.high))
		}
	}
	if len(outside) > 0 && len(outside) == len(partitions) {
		return outside[0]
	}
	for _, err := range outside {
		r.note("%v", err)
	}
	ranges, err := r.rangesOf(ctx, partitions)
	if err != nil {
		return err
	}
	for _, p := range partitions {
		if p.end < p.high && ranges[p.Partition].end == p.end { // Otherwise --until stops earlier, or --follow waits.
			r.held[p.Partition] = p.end
		}
	}
	if r.group != nil {
		r.group.ranges = ranges
		return r.broker.Within(ctx, r.group.join)
	}
	offsets := map[string]map[int32]kgo.Offset{}
	for tp, left := range ranges {
		if left.next < left.end {
			r.left[tp] = &left
			setByTopic(offsets, tp, kgo.NewOffset().At(left.next))
		}
	}
	r.client.AddConsumePartitions(offsets)
	return nil
}

// setByTopic sets the value of a partition in a map of the form that the client library uses.
func setByTopic[V any](m map[string]map[int32]V, tp topic.Partition, value V) {
	if m[tp.Topic] == nil {
		m[tp.Topic] = map[int32]V{}
	}
	m[tp.Topic][tp.Index] = value
}

// rangesOf returns the result of rangeOf for each partition.
func (r *remoteConsumer) rangesOf(ctx context.Context, partitions []listedPartition) (map[topic.Partition]unprinted, error) {
	found := make([]unprinted, len(partitions))
	err := scanEach(ctx, len(partitions), func(ctx context.Context, i int) (err error) {
		if found[i], err = r.rangeOf(ctx, partitions[i]); err != nil {
			return fmt.Errorf("read %s: %w", partitions[i], err)
		}
		return nil
	})
	ranges := make(map[topic.Partition]unprinted, len(partitions))
	for i, p := range partitions {
		ranges[p.Partition] = found[i]
	}
	return ranges, err
}

// rangeOf returns the offsets that --from and --until select in a partition.
func (r *remoteConsumer) rangeOf(ctx context.Context, p listedPartition) (unprinted, error) {
	records := r.scanner.Partition(p.Partition)
	end, err := r.until.find(func(ms int64) (int64, error) { return records.AtTime(ctx, ms, p.until, p.end) }, p.end)
	if err != nil {
		return unprinted{}, err
	}
	at := p.start
	switch r.from.kind {
	case startLatest:
		at = p.end
	case startOffset:
		at = min(max(r.from.at, p.start), p.high)
	case startTime:
		if at, err = records.AtTime(ctx, r.from.at, p.start, p.end); err != nil {
			return unprinted{}, err
		}
		at = max(at, p.start) // which can be behind an ongoing transaction
	case startLast:
		found, err := records.Last(ctx, p.start, end, r.from.at, r.filter.matches)
		if err != nil {
			return unprinted{}, err
		}
		at = found.Offset
	}
	return unprinted{at, r.endOf(end)}, nil
}

// leaderPause is the time between two requests for the offsets of a partition without a leader.
const leaderPause = 250 * time.Millisecond

// awaitPartitions repeats listPartitions until ctx ends, if a partition has no leader. The client library does not wait
// for one. Until there is one, the nodes may also close their connections or be down.
func (r *remoteConsumer) awaitPartitions(ctx context.Context, name string) ([]listedPartition, error) {
	partitions, err := r.listPartitions(ctx, name)
	if !errors.Is(err, kerr.LeaderNotAvailable) {
		return partitions, err
	}
	for isOutage(err) && wait.Sleep(ctx, leaderPause) == nil {
		partitions, err = r.listPartitions(ctx, name)
	}
	return partitions, err
}

// isOutage reports whether a request has failed for lack of a leader or a connection.
func isOutage(err error) bool {
	isLeaderless := errors.Is(err, kerr.LeaderNotAvailable) || errors.Is(err, kerr.NotLeaderForPartition)
	_, isNetwork := errors.AsType[*net.OpError](err)
	return isLeaderless || isNetwork || errors.Is(err, io.EOF)
}

// listPartitions returns the partitions of a topic that --partition selects.
func (r *remoteConsumer) listPartitions(ctx context.Context, name string) (all []listedPartition, err error) {
	var only []int32
	if r.source.index != allPartitions {
		only = []int32{r.source.index}
	}
	numbers, err := client.PartitionNumbers(ctx, r.admin, name, only)
	if err != nil {
		return nil, err
	}
	starts, startErr := r.listStarts(ctx, name)
	highs, ends, endErr := r.listEnds(ctx, name)
	untils := ends
	if r.until.kind == endTime {
		untils, err = r.admin.ListOffsetsAfterMilli(ctx, client.ListedTime(r.until.at), name)
	}
	err = cmp.Or(startErr, endErr, err) // After an error some partitions are missing.
	for _, index := range numbers {
		p := listedPartition{Topic: name, Index: index}
		var failed error
		offset := func(listed kadm.ListedOffsets) int64 {
			o, found := listed.Lookup(name, index)
			if failed = cmp.Or(failed, o.Err); !found {
				failed = cmp.Or(failed, err, errors.New("the broker returned none"))
			}
			return o.Offset
		}
		p.start, p.until, p.end, p.high = offset(starts), offset(untils), offset(ends), offset(highs)
		p.high = max(p.high, p.end) // It was listed earlier.
		if failed != nil {
			return nil, fmt.Errorf("offsets of %s: %w", p, failed)
		}
		all = append(all, p)
	}
	return all, nil
}

// listStarts returns the first offsets that --from allows in a topic.
func (r *remoteConsumer) listStarts(ctx context.Context, name string) (kadm.ListedOffsets, error) {
	switch r.from.kind {
	case startTime:
		return r.admin.ListOffsetsAfterMilli(ctx, client.ListedTime(r.from.at), name)
	case startLocal:
		return r.admin.ListLocalLogStartOffsets(ctx, name)
	}
	return r.admin.ListStartOffsets(ctx, name)
}

// listEvery is how often --follow asks for new partitions, and for ongoing transactions.
const listEvery = 2 * time.Second

// assignAdded starts fetching the partitions that were added to the topics, from their start.
func (r *remoteConsumer) assignAdded(ctx context.Context) error {
	for _, name := range r.source.topics {
		numbers, err := client.PartitionNumbers(ctx, r.admin, name, nil)
		if err != nil {
			return err
		}
		for _, index := range numbers {
			if tp := (topic.Partition{Topic: name, Index: index}); r.left[tp] == nil {
				r.note("%s is new: reading it too", tp)
				r.left[tp], r.print.placed = &unprinted{0, math.MaxInt64}, true
				r.client.AddConsumePartitions(map[string]map[int32]kgo.Offset{name: {index: kgo.NewOffset().AtStart()}})
			}
		}
	}
	return nil
}
