package remote

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/client"
)

// Extent has the log start, the last stable offset and the high watermark of a partition.
type Extent struct {
	Start, Stable, End int64
	Known              bool
}

// Extents are the extents of the partitions of some topics.
type Extents struct{ starts, stable, ends kadm.ListedOffsets }

// Extents requests the extents of topics. A partition that does not exist is not an error.
func (s *Session) Extents(ctx context.Context, topics []string) (e Extents, err error) {
	if len(topics) == 0 { // which would ask for all
		return e, nil
	}
	var errs [3]error
	e.starts, errs[0] = s.Admin.ListStartOffsets(ctx, topics...)
	e.stable, errs[1] = s.Admin.ListCommittedOffsets(ctx, topics...)
	e.ends, errs[2] = s.Admin.ListEndOffsets(ctx, topics...)
	err = cmp.Or(errs[:]...)
	for _, listed := range []kadm.ListedOffsets{e.starts, e.stable, e.ends} {
		listed.Each(func(o kadm.ListedOffset) {
			if err == nil && o.Err != nil && !errors.Is(o.Err, kerr.UnknownTopicOrPartition) {
				err = fmt.Errorf("offsets of %s-%d: %w", o.Topic, o.Partition, o.Err)
			}
		})
	}
	return e, err
}

// Of returns the extent of a partition.
func (e *Extents) Of(topic string, partition int32) Extent {
	known := true
	at := func(listed kadm.ListedOffsets) int64 {
		o, found := listed.Lookup(topic, partition)
		known = known && found && o.Err == nil
		return o.Offset
	}
	start, stable, end := at(e.starts), at(e.stable), at(e.ends)
	return Extent{start, stable, end, known}
}

// Partitions returns the given partitions of the topics, or all their partitions if none is given.
// It fails if a topic or a partition does not exist.
func (s *Session) Partitions(ctx context.Context, topics []string, only ...int32) (chosen kadm.TopicsSet, err error) {
	for _, name := range topics {
		all, err := client.PartitionNumbers(ctx, s.Admin, name, only)
		if err != nil {
			return nil, err
		}
		chosen.Add(name, all...)
	}
	return chosen, nil
}
