package consume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/log"
)

// held has the last stable offset of each partition in which an ongoing transaction hides records.
type held map[topic.Partition]int64

// noteHeld reports the partitions in one line, unless there are none.
func (c *consumer) noteHeld(partitions held) {
	var all []string
	for _, tp := range slices.SortedFunc(maps.Keys(partitions), topic.Partition.Compare) {
		all = append(all, fmt.Sprintf("%s from offset %d on", tp, partitions[tp]))
	}
	if len(all) > 0 {
		c.note("an ongoing transaction hides the records of %s: see 'oncelog txn list', or add --isolation read_uncommitted", ui.JoinSome(all))
	}
}

// heldQuietly is how long --follow waits for a transaction without a note. Most end sooner.
const heldQuietly = 3 * time.Second

// hold is a transaction for which --follow waits.
type hold struct {
	offset  int64
	since   time.Time
	isNoted bool
}

// watchHeld takes the present state of the partitions, and notes each transaction that has lasted for heldQuietly. It
// reports whether a later call may have more to note without any change.
func (c *consumer) watchHeld(partitions held) (isPending bool) {
	holds, long := map[topic.Partition]hold{}, held{}
	for tp, offset := range partitions {
		h, isKnown := c.holds[tp]
		if !isKnown || h.offset != offset {
			h = hold{offset: offset, since: time.Now()}
		}
		if !h.isNoted && time.Since(h.since) >= heldQuietly {
			h.isNoted = true
			long[tp] = offset
		}
		holds[tp] = h
		isPending = isPending || !h.isNoted
	}
	c.holds = holds
	c.noteHeld(long)
	return isPending
}

// heldInFiles returns the held partitions of the directories.
func (c *consumer) heldInFiles() held {
	partitions := held{}
	for _, p := range c.source.partitions {
		if c.isolation != log.ReadCommitted || p.failed != nil || p.until != math.MaxInt64 {
			continue
		}
		if f := p.log.Frontiers(); f.LastStable < f.LogEnd {
			partitions[p.Partition] = f.LastStable
		}
	}
	return partitions
}

// await is source.await, which notes long transactions meanwhile.
func (c *consumer) await(ctx context.Context) error {
	for c.watchHeld(c.heldInFiles()) {
		short, cancel := context.WithTimeout(ctx, heldQuietly)
		err := c.source.await(short)
		cancel()
		if ctx.Err() != nil || !errors.Is(err, context.DeadlineExceeded) {
			return err
		}
	}
	return c.source.await(ctx)
}

// listEnds returns the high watermarks of topics, and the ends of what the isolation level shows. It asks in that order,
// so that only an ongoing transaction can put an end below its high watermark.
func (r *remoteConsumer) listEnds(ctx context.Context, topics ...string) (highs, ends kadm.ListedOffsets, err error) {
	highs, err = r.admin.ListEndOffsets(ctx, topics...)
	if r.isolation != log.ReadCommitted {
		return highs, highs, err
	}
	ends, endErr := r.admin.ListCommittedOffsets(ctx, topics...)
	return highs, ends, cmp.Or(err, endErr)
}

// watchBroker calls watchHeld for the partitions that are being read. It gives up soon, because records may be waiting.
func (r *remoteConsumer) watchBroker(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, listEvery)
	defer cancel()
	highs, ends, _ := r.listEnds(ctx, r.source.topics...) // The fetches report errors, and the next call asks again.
	partitions := held{}
	for tp := range r.left {
		end, isListed := ends.Lookup(tp.Topic, tp.Index)
		if isListed && end.Err == nil && end.Offset < highs[tp.Topic][tp.Index].Offset {
			partitions[tp] = end.Offset
		}
	}
	r.watchHeld(partitions)
}
