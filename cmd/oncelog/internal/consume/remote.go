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
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/client"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/store/scan"
	"github.com/oncelog/oncelog/log"
)

// remoteConsumer is one run of consume with a broker.
type remoteConsumer struct {
	*consumer
	client  *kgo.Client
	admin   *kadm.Client
	moved   time.Time // of the last progress
	listed  time.Time // when the partitions were last asked for
	scanner client.Scanner
	left    map[topic.Partition]*unprinted // partitions that are not printed to their end
	held    held                           // at the start, unless it follows
	group   *membership                    // nil: it joins none
}

// unprinted has the offsets [next, end) of a partition.
type unprinted struct{ next, end int64 }

// runRemote prints the records that a broker has.
func (c *consumer) runRemote(ctx context.Context) (err error) {
	r := &remoteConsumer{consumer: c, left: map[topic.Partition]*unprinted{}, held: held{}}
	// Markers show that the end of a partition is reached.
	options := []kgo.Opt{
		kgo.FetchIsolationLevel(client.Level(c.isolation)), kgo.KeepControlRecords(),
		kgo.ConsumeResetOffset(kgo.NoResetOffset()),
	}
	if c.groupName != "" {
		r.group = &membership{remoteConsumer: r, printed: map[topic.Partition]int64{}, coordinator: newCoordinatorWatch()}
		c.broker.Observe(r.group.coordinator.observe)
		options = append(options, r.group.options()...)
		options = append(options, kgo.MetadataMaxAge(listEvery))
	}
	ofMember, leave := c.broker.Membership()
	if r.client, err = c.broker.Connect(ctx, append(options, ofMember...)...); err != nil {
		return err
	}
	defer leave(r.client)
	r.admin = kadm.NewClient(r.client)
	r.scanner = client.Scanner{Flags: &c.broker, Client: r.client, Isolation: c.isolation}
	if err = r.assign(ctx); err == nil {
		err = r.printAll(ctx)
	}
	c.progress.Done()
	unwritten := c.print.out.Flush()
	c.reportLeftOut()
	if err == nil && !c.full() {
		c.noteHeld(r.held)
	}
	switch {
	case unwritten != nil:
		return fmt.Errorf("write the output: %w", unwritten)
	case err == nil || ctx.Err() == nil:
		return c.broker.Explain(err)
	case c.follow:
		return nil
	}
	return errors.New("stopped")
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
		case err != nil || ctx.Err() != nil:
			return cmp.Or(err, ctx.Err())
		case r.print.out.Failed() || r.follow && r.print.out.Flush() != nil:
			return ui.ErrOutput
		case r.follow && !r.full() && time.Since(r.listed) > listEvery:
			if r.group == nil && r.source.index == allPartitions {
				_ = r.broker.Within(ctx, r.assignAdded) // --follow outlasts a broker that is away, and asks again
			}
			if r.isolation == log.ReadCommitted {
				r.watchBroker(ctx)
			}
			r.listed = time.Now()
		case r.follow || fetched:
			r.moved = time.Now()
		default:
			// An error may pass, as when a leader changes.
			if err := r.skipHidden(ctx); r.more() && time.Since(r.moved) > r.broker.Timeout {
				return cmp.Or(err, r.timedOut())
			}
		}
	}
	if r.group != nil {
		return cmp.Or(r.group.commit(ctx), r.group.checkAssigned()) // It commits what skipHidden has moved past.
	}
	return nil
}

// timedOut returns the error of a run that has made no progress within the timeout.
func (r *remoteConsumer) timedOut() error {
	if r.group != nil && r.group.unreached != nil {
		return fmt.Errorf("group %q: no answer within %v (--timeout): %w", r.groupName, r.broker.Timeout, r.group.unreached)
	}
	return r.broker.TimedOut()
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
		case ofGroup && isUnreached(session.Err): // It also joins again, and printAll limits the wait.
			r.group.noteUnreached(session.Err)
		case ofGroup:
			return false, fmt.Errorf("group %q: %w", r.groupName, session.Err)
		case !errors.Is(e.Err, context.DeadlineExceeded):
			return false, fmt.Errorf("read %s-%d: %w", e.Topic, e.Partition, e.Err)
		}
	}
	return !fetches.Empty(), nil
}

// moveTo sets the next offset of a partition, and stops fetching it at its end.
func (r *remoteConsumer) moveTo(tp topic.Partition, next int64) {
	left := r.left[tp]
	if r.group != nil {
		r.group.printed[tp] = min(next, left.end)
	}
	if left.next = next; next >= left.end {
		delete(r.left, tp)
		r.client.PauseFetchPartitions(map[string][]int32{tp.Topic: {tp.Index}})
	}
}

func (r *remoteConsumer) printOne(k *kgo.Record) error {
	tp := topic.Partition{Topic: k.Topic, Index: k.Partition}
	left := r.left[tp]
	if left == nil || r.full() {
		return nil
	}
	if r.moveTo(tp, k.Offset+1); k.Offset >= left.end || k.Attrs.IsControl() {
		return nil
	}
	record, err := client.RecordOf(k)
	if err != nil {
		return err
	}
	r.progress.Add(k.Topic, int64(len(k.Key)+len(k.Value)))
	if !r.filter.matches(&record) {
		r.unmatched++
		return nil
	}
	r.print.record(tp, &record, timestampsOf(k), k.LeaderEpoch)
	r.shown++
	return nil
}

func timestampsOf(k *kgo.Record) batch.TimestampType {
	if k.Attrs.TimestampType() > 0 {
		return batch.LogAppendTime
	}
	return batch.CreateTime
}

// skipHidden moves past offsets that have nothing for a consumer, because their records are aborted
// or compacted. The client skips those without notice, so an end behind them would never be reached.
// It begins no more scans once the client has records, since the broker was only slow then.
func (r *remoteConsumer) skipHidden(ctx context.Context) error {
	partitions := slices.Collect(maps.Keys(r.left))
	visible := slices.Repeat([]int64{-1}, len(partitions)) // -1: it was not scanned
	err := scanEach(ctx, len(partitions), func(ctx context.Context, i int) error {
		if r.client.BufferedFetchRecords() > 0 {
			return nil
		}
		tp := partitions[i]
		found, err := r.scanner.Partition(tp).First(ctx, r.left[tp].next, r.left[tp].end, scan.Any)
		if err != nil {
			return fmt.Errorf("read %s: %w", tp, err)
		}
		visible[i] = found.Offset
		return nil
	})
	for i, tp := range partitions {
		if visible[i] > r.left[tp].next {
			r.moved = time.Now()
		}
		if visible[i] >= 0 {
			r.moveTo(tp, visible[i])
		}
	}
	return err
}
