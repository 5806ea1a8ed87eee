package consume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/pflag"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/client"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/log"
)

// shareConsumer is one run of consume in a share group.
type shareConsumer struct {
	remoteConsumer
	member  *kgo.Client
	feed    *shareFeed
	answers shareAnswers

	mu      sync.Mutex
	refused error // the first acknowledgement that has failed since the last look
}

// checkShare refuses the flags that cannot take effect in a share group.
func (c *consumer) checkShare(flags *pflag.FlagSet) error {
	switch {
	case !flags.Changed("share-group"):
		return nil
	case c.shareGroup == "":
		return errors.New("--share-group needs the name of a group")
	case len(c.source.dirs) > 0:
		return errors.New("--share-group needs --server")
	case flags.Changed("isolation"):
		return errors.New("--share-group and --isolation exclude each other: set the group's share.isolation.level with 'oncelog config set'")
	}
	for _, name := range []string{"group", "partition", "until", "key", "value", "header", "key-regexp", "value-regexp"} {
		if flags.Changed(name) {
			return fmt.Errorf("--share-group and --%s exclude each other: the share group chooses the records", name)
		}
	}
	return nil
}

// runShare prints and accepts the records that a share group delivers. With places, --from sets the start
// of the partitions that have none.
func (c *consumer) runShare(ctx context.Context, places bool) (err error) {
	c.isolation = log.ReadUncommitted // It applies only to --from. The group's own level selects the records.
	s := &shareConsumer{consumer: c}
	if s.client, err = c.broker.Connect(ctx); err != nil {
		return err
	}
	defer s.client.Close()
	s.admin, s.scanner = kadm.NewClient(s.client), client.Scanner{Flags: &c.broker, Client: s.client}
	if err = c.broker.Within(ctx, func(ctx context.Context) error { return s.prepare(ctx, places) }); err == nil {
		err = s.join(ctx)
	}
	c.progress.Done()
	switch unwritten := c.print.out.Flush(); {
	case unwritten != nil:
		return fmt.Errorf("write the output: %w", unwritten)
	case err == nil || ctx.Err() == nil:
		return c.broker.Explain(err)
	case c.follow:
		return nil
	}
	return errors.New("stopped")
}

// join prints records as a member of the group.
func (s *shareConsumer) join(ctx context.Context) (err error) {
	s.feed = newShareFeed(s.max)
	options, leave := s.broker.Membership()
	options = append(options, s.feed.options()...)
	options = append(options, kgo.ShareGroup(s.shareGroup), kgo.ConsumeTopics(s.source.topics...),
		kgo.ShareAckCallback(s.acknowledged), kgo.FetchMaxWait(shareWait))
	s.broker.Observe(s.answers.observe)
	if s.member, err = s.broker.Client(options...); err != nil {
		return err
	}
	defer leave(s.member) // which releases the records that were not accepted
	return s.printAll(ctx)
}

// prepare checks the group and the topics, and applies --from.
func (s *shareConsumer) prepare(ctx context.Context, places bool) error {
	started, err := s.offsets(ctx)
	if err != nil {
		return err
	}
	var fresh []listedPartition
	count := 0
	for _, name := range s.source.topics {
		partitions, err := s.listPartitions(ctx, name)
		if err != nil {
			return err
		}
		count += len(partitions)
		fresh = append(fresh, slices.DeleteFunc(partitions, func(p listedPartition) bool {
			o, found := started.Lookup(p.Topic, p.Index)
			return found && o.StartOffset >= 0
		})...)
	}
	switch s.print.placed = count > 1; {
	case len(fresh) > 0 && places:
		return s.place(ctx, fresh)
	case len(fresh) == count:
		s.note("share group %q starts %s where its share.auto.offset.reset says, which is the end by default",
			s.shareGroup, strings.Join(s.source.topics, ", "))
	}
	return nil
}

// offsets returns the start offsets of the group. It fails for a group of another type, which the client
// would try to join for ever.
func (s *shareConsumer) offsets(ctx context.Context) (kadm.ShareOffsets, error) {
	listed, err := client.ListGroups(ctx, s.admin)
	if g, exists := listed[s.shareGroup]; exists && !strings.EqualFold(g.GroupType, "share") {
		return nil, fmt.Errorf("%q is not a share group: use --group, or choose another name", s.shareGroup)
	}
	described, failed := s.admin.DescribeShareGroupOffsets(ctx, s.shareGroup)
	g := described[s.shareGroup]
	if err = cmp.Or(err, failed, g.Err, g.Offsets.Error()); err != nil && !errors.Is(err, kerr.GroupIDNotFound) {
		return nil, fmt.Errorf("share group %q: %w", s.shareGroup, err)
	}
	return g.Offsets, nil
}

// place sets the start offsets of partitions to where --from says.
func (s *shareConsumer) place(ctx context.Context, partitions []listedPartition) error {
	var starts kadm.Offsets
	for _, p := range partitions {
		left, err := s.rangeOf(ctx, p)
		if err != nil {
			return fmt.Errorf("read %s: %w", p, err)
		}
		starts.AddOffset(p.Topic, p.Index, left.next, -1)
	}
	answers, err := s.admin.AlterShareGroupOffsets(ctx, s.shareGroup, starts)
	switch err = cmp.Or(err, answers.Error()); {
	case errors.Is(err, kerr.NonEmptyGroup):
		return fmt.Errorf("--from: share group %q has members, so its start offsets cannot be set; omit --from", s.shareGroup)
	case err != nil:
		return fmt.Errorf("--from: set the start offsets of share group %q: %w", s.shareGroup, err)
	}
	return nil
}

// shareWait is how long the broker waits for records.
const shareWait = 200 * time.Millisecond

// printAll prints records until the group has no more, or with --follow until ctx ends.
func (s *shareConsumer) printAll(ctx context.Context) error {
	for s.moved = time.Now(); !s.full(); {
		busy := s.checkIdle(ctx) // before the poll, which returns the records of the responses so far
		fetched, err := s.printNext(ctx)
		switch {
		case err != nil || ctx.Err() != nil:
			return cmp.Or(err, ctx.Err())
		case fetched || s.follow:
			s.moved = time.Now()
			s.answers.reset()
		case busy == nil:
			return nil
		case time.Since(s.moved) > s.broker.Timeout:
			return fmt.Errorf("%w: %w", busy, s.broker.TimedOut())
		}
	}
	return nil
}

// checkIdle returns nil if the group has no more records for the member, and otherwise why it may have some.
func (s *shareConsumer) checkIdle(ctx context.Context) error {
	if s.follow || !s.answers.someIdle() {
		return fmt.Errorf("share group %q may have more records", s.shareGroup)
	}
	ctx, cancel := context.WithTimeout(ctx, s.broker.Timeout)
	defer cancel()
	m, err := s.admin.Metadata(ctx, s.source.topics...)
	if err != nil {
		return fmt.Errorf("find the leaders of the partitions: %w", err)
	}
	return s.answers.checkIdle(&m)
}

// printNext prints and accepts the records that arrive within shareWait, and reports whether there were any.
// After an error the caller must not poll again, because that would accept the remaining records.
func (s *shareConsumer) printNext(ctx context.Context) (fetched bool, err error) {
	poll, cancel := context.WithTimeout(ctx, shareWait)
	records, failures := s.feed.next(poll, s.member)
	cancel()
	for _, k := range records {
		record, err := client.RecordOf(k)
		if err != nil {
			return true, err
		}
		s.progress.Add(k.Topic, int64(len(k.Key)+len(k.Value)))
		s.print.deliveries = k.DeliveryCount()
		s.print.record(topic.Partition{Topic: k.Topic, Index: k.Partition}, &record, timestampsOf(k), k.LeaderEpoch)
		s.shown++
		fetched = true
	}
	if fetched {
		if err := s.accept(ctx, records); err != nil {
			return true, err
		}
	}
	for _, e := range failures {
		switch session, ofGroup := errors.AsType[*kgo.ErrGroupSession](e.Err); {
		case ofGroup && s.follow && !isRefusal(session.Err): // the client joins again
		case ofGroup:
			return false, fmt.Errorf("share group %q: %w", s.shareGroup, session.Err)
		case !errors.Is(e.Err, context.DeadlineExceeded):
			return false, fmt.Errorf("read %s-%d: %w", e.Topic, e.Partition, e.Err)
		}
	}
	return fetched, nil
}

// accept accepts records after they have left the program. Ctrl-C does not stop it.
func (s *shareConsumer) accept(ctx context.Context, records []*kgo.Record) error {
	if s.print.out.Flush() != nil {
		return ui.ErrOutput
	}
	s.member.MarkAcks(kgo.AckAccept, records...)
	err := s.broker.Within(context.WithoutCancel(ctx), s.member.FlushAcks)
	s.mu.Lock()
	err, s.refused = cmp.Or(err, s.refused), nil
	s.mu.Unlock()
	if err = s.broker.Explain(err); err == nil {
		return nil
	}
	err = fmt.Errorf("accept the records of share group %q: %w; the last records may be delivered again", s.shareGroup, err)
	if s.follow { // which outlasts a broker that is away
		s.note("%v", err)
		return nil
	}
	return err
}

func (s *shareConsumer) acknowledged(_ *kgo.Client, results kgo.ShareAckResults) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.refused = cmp.Or(s.refused, results.Error())
}
