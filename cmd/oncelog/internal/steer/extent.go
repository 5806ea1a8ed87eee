package steer

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
)

// extent has the log start, the last stable offset and the high watermark of a partition.
type extent struct {
	start, stable, end int64
	known              bool
}

// extents are the extents of the partitions of some topics.
type extents struct{ starts, stable, ends kadm.ListedOffsets }

// extents asks for the extents of topics. The error is about partitions that exist and are not known.
func (s *session) extents(ctx context.Context, topics []string) (e extents, err error) {
	if len(topics) == 0 { // which would ask for all
		return e, nil
	}
	var errs [3]error
	e.starts, errs[0] = s.admin.ListStartOffsets(ctx, topics...)
	e.stable, errs[1] = s.admin.ListCommittedOffsets(ctx, topics...)
	e.ends, errs[2] = s.admin.ListEndOffsets(ctx, topics...)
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

func (e *extents) of(topic string, partition int32) extent {
	known := true
	at := func(listed kadm.ListedOffsets) int64 {
		o, found := listed.Lookup(topic, partition)
		known = known && found && o.Err == nil
		return o.Offset
	}
	start, stable, end := at(e.starts), at(e.stable), at(e.ends)
	return extent{start, stable, end, known}
}
