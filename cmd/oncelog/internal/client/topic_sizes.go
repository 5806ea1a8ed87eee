package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/partition/topic"
)

// partitionSizes has the bytes of the leader's replica of each partition whose size is known.
type partitionSizes map[topic.Partition]int64

// sizesOf asks the leaders for the sizes of their partitions. A failure only leaves sizes unknown. It gets a
// remark unless it is a denial, because many users are allowed to see topics but not their sizes.
func (t *topicAdmin) sizesOf(ctx context.Context, topics kadm.TopicDetails) partitionSizes {
	led := map[int32]kadm.TopicsSet{}
	topics.EachPartition(func(p kadm.PartitionDetail) {
		if set := led[p.Leader]; p.Leader >= 0 {
			set.Add(p.Topic, p.Partition)
			led[p.Leader] = set
		}
	})
	ctx, cancel := t.broker.Optional(ctx)
	defer cancel()
	var (
		wg     sync.WaitGroup
		mu     sync.Mutex
		failed error
	)
	sizes := partitionSizes{}
	for leader, partitions := range led {
		wg.Go(func() {
			dirs, err := t.admin.DescribeBrokerLogDirs(ctx, leader, partitions)
			mu.Lock()
			defer mu.Unlock()
			if err = cmp.Or(err, dirs.Error()); err != nil && !errors.Is(err, kerr.ClusterAuthorizationFailed) {
				failed = ui.AddError(failed, fmt.Errorf("broker %d: %w", leader, err))
			}
			dirs.EachPartition(func(p kadm.DescribedLogDirPartition) {
				if !p.IsFuture && p.Size >= 0 && partitions.Lookup(p.Topic, p.Partition) {
					sizes[topic.Partition{Topic: p.Topic, Index: p.Partition}] = p.Size
				}
			})
		})
	}
	wg.Wait()
	if failed != nil {
		ui.Note(t.Stderr, "sizes are unknown: %v", failed)
	}
	return sizes
}

// Optional returns the context for requests without which a command still has a result. It ends after half
// of the timeout, so that a node that does not answer leaves time for the rest.
func (f *Flags) Optional(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, f.Timeout/2)
}

// show adds the size of some partitions of a topic to a row. It is unknown if the size of any partition is.
func (s partitionSizes) show(out *ui.Output, name string, partitions ...int32) {
	var sum int64
	for _, index := range partitions {
		size, known := s[topic.Partition{Topic: name, Index: index}]
		if !known {
			out.OptionalInt("bytes", 0, false)
			return
		}
		sum += size
	}
	out.Size("bytes", sum)
}
