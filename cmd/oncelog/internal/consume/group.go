package consume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/client"
	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/internal/partition/topic"
)

// membership is the part of a remoteConsumer in a consumer group. The client calls back from its
// own goroutines, so changes are queued, and the goroutine that prints applies them.
type membership struct {
	*remoteConsumer
	ranges  map[topic.Partition]unprinted // of each partition if the group has no offset; fixed before it joins
	starts  kadm.ListedOffsets            // log starts, as fixed
	awaited int                           // partitions that are assigned, and whose offsets are not known yet
	joined  bool
	served  bool                      // it had partitions at some time
	printed map[topic.Partition]int64 // the next offsets that are not committed yet

	coordinator *coordinatorWatch
	unreached   error // why the coordinator cannot be reached; nil once it has answered

	mu      sync.Mutex
	changes []func()
}

// options returns the options of a client that is a member once it is given a topic.
func (m *membership) options() []kgo.Opt {
	return []kgo.Opt{kgo.ConsumerGroup(m.groupName), kgo.Balancers(kgo.RangeBalancer(), kgo.CooperativeStickyBalancer()),
		kgo.DisableAutoCommit(), kgo.BlockRebalanceOnPoll(), kgo.WithHooks(m.coordinator),
		kgo.OnPartitionsAssigned(m.assigned), kgo.AdjustFetchOffsetsFn(m.placed), kgo.OnPartitionsRevoked(m.revoked), kgo.OnPartitionsLost(m.revoked)}
}

// join subscribes to the topics. Call it when ranges is filled.
func (m *membership) join(ctx context.Context) (err error) {
	if !m.follow {
		if err := m.checkSpare(ctx); err != nil {
			return err
		}
	}
	m.starts, err = m.admin.ListStartOffsets(ctx, m.source.topics...)
	if err = cmp.Or(err, m.starts.Error()); err != nil {
		return fmt.Errorf("offsets of %s: %w", strings.Join(m.source.topics, ", "), err)
	}
	m.client.AddConsumeTopics(m.source.topics...)
	return nil
}

// sharingAdvice ends the errors about a group whose other members read the topics.
const sharingAdvice = "omit --group to see the records without changing the group, " +
	"or add --follow to share the partitions with its members"

// checkSpare returns an error if the other members of the group need all partitions. Joining would then
// cause two rebalances for nothing.
func (m *membership) checkSpare(ctx context.Context) error {
	read, err := m.subscriptions(ctx)
	if err != nil {
		return fmt.Errorf("group %q: %w", m.groupName, err)
	}
	switch shared, spare := sharing(maps.Keys(m.ranges), read); {
	case shared && !spare:
		return fmt.Errorf("group %q has a member for every partition already: %s", m.groupName, sharingAdvice)
	case shared:
		m.note("group %q has other members, so only the partitions that it assigns to this one are read", m.groupName)
	}
	return nil
}

// sharing reports whether other members read any of the partitions' topics, and whether one of those
// topics has more partitions than such members. subscribed has a topic once for each of its members.
func sharing(partitions iter.Seq[topic.Partition], subscribed []string) (shared, spare bool) {
	members := map[string]int{}
	for _, name := range subscribed {
		members[name]++
	}
	for tp := range partitions {
		shared = shared || members[tp.Topic] > 0
		members[tp.Topic]--
		spare = spare || members[tp.Topic] < 0
	}
	return shared, spare
}

// subscriptions returns the topics that the members of the group read, once for each member. It omits
// other runs of this command, because one that was killed stays a member until its session expires.
func (m *membership) subscriptions(ctx context.Context) (topics []string, err error) {
	classic, err := m.admin.DescribeGroups(ctx, m.groupName)
	g := classic[m.groupName]
	if err = cmp.Or(err, g.Err); err != nil && !errors.Is(err, kerr.GroupIDNotFound) {
		return nil, err
	}
	if err == nil && g.State != "Dead" {
		for _, member := range g.Members {
			if subscription, ok := member.Join.AsConsumer(); ok && member.ClientID != client.ID {
				topics = append(topics, subscription.Topics...)
			}
		}
		return topics, nil
	}
	// The group is new, or uses the protocol of KIP-848. A broker without that protocol fails this
	// request, and checkAssigned still reports a group that leaves nothing to read.
	consumer, _ := m.admin.DescribeConsumerGroups(ctx, m.groupName)
	for _, member := range consumer[m.groupName].Members {
		own := slices.Concat(member.SubscribedTopics, member.Assignment.Topics()) // a pattern names no topics
		slices.Sort(own)
		topics = append(topics, slices.Compact(own)...)
	}
	return topics, nil
}

// checkAssigned returns an error if the other members got all partitions although there were enough.
func (m *membership) checkAssigned() error {
	if m.served {
		return nil
	}
	return fmt.Errorf("group %q assigned all partitions to other members: %s", m.groupName, sharingAdvice)
}

// isRefusal reports whether the group will not take this member, however often it asks.
func isRefusal(err error) bool {
	return errors.Is(err, kerr.GroupAuthorizationFailed) || errors.Is(err, kerr.InconsistentGroupProtocol) || errors.Is(err, kerr.InvalidGroupID)
}

// noteUnreached records why the coordinator cannot be reached, and prints the first reason of each outage.
func (m *membership) noteUnreached(err error) {
	if m.unreached == nil {
		m.note("group %q: %v; trying again for up to %v", m.groupName, err, m.broker.Timeout)
	}
	m.unreached = err
}

func (m *membership) later(change func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.changes = append(m.changes, change)
}

// settle applies the changes of the assignment, and reports an outage of the coordinator.
func (m *membership) settle() {
	m.mu.Lock()
	changes := m.changes
	m.changes = nil
	m.mu.Unlock()
	for _, change := range changes {
		change()
	}
	if m.follow { // It waits without a limit, so only a commit reports an outage.
		return
	}
	if err := m.coordinator.take(); err != nil {
		m.noteUnreached(err)
	}
}

// waits reports whether the member does not know yet what it has to print.
func (m *membership) waits() bool { return !m.joined || m.awaited > 0 }

func (m *membership) assigned(_ context.Context, _ *kgo.Client, partitions map[string][]int32) {
	n := len(listOf(partitions))
	m.later(func() {
		if m.follow && n == 0 && !m.served && !m.joined {
			m.note("group %q has assigned no partitions to this consumer yet", m.groupName)
		}
		m.joined, m.awaited, m.served = true, n, m.served || n > 0
		m.unreached = nil
	})
}

func (m *membership) revoked(_ context.Context, _ *kgo.Client, partitions map[string][]int32) {
	gone := listOf(partitions)
	m.later(func() {
		for _, tp := range gone {
			delete(m.left, tp)
			delete(m.printed, tp)
			m.joined = false
		}
	})
}

func listOf(partitions map[string][]int32) (all []topic.Partition) {
	for name, numbers := range partitions {
		for _, index := range numbers {
			all = append(all, topic.Partition{Topic: name, Index: index})
		}
	}
	return all
}

// placed returns where to fetch: at the committed offsets, and without one where --from says.
func (m *membership) placed(_ context.Context, offsets map[string]map[int32]kgo.Offset) (map[string]map[int32]kgo.Offset, error) {
	for name, own := range offsets {
		for index, o := range own {
			own[index] = kgo.NewOffset().At(m.place(topic.Partition{Topic: name, Index: index}, o.EpochOffset().Offset))
		}
	}
	m.later(func() { m.awaited = 0 })
	return offsets, nil
}

// place returns the first offset to fetch in an assigned partition, and queues the start of printing.
func (m *membership) place(tp topic.Partition, committed int64) int64 {
	r, known := m.ranges[tp]
	if !known { // added after the start
		r.end = m.endOf(0)
	}
	if committed >= 0 {
		r.next = max(committed, m.starts[tp.Topic][tp.Index].Offset)
	}
	m.later(func() {
		if committed >= 0 && committed < r.next {
			m.note("%s: the offsets %d to %d were removed before the group read them", tp, committed, r.next-1)
		}
		m.client.ResumeFetchPartitions(map[string][]int32{tp.Topic: {tp.Index}})
		m.left[tp] = &unprinted{r.next, max(r.end, r.next)}
		m.moveTo(tp, r.next)
	})
	return r.next
}

// commit commits what was printed, after it has left the program. Ctrl-C does not stop it while the coordinator
// can be reached.
func (m *membership) commit(ctx context.Context) error {
	defer m.client.AllowRebalance()
	if len(m.printed) == 0 || m.print.out.Flush() != nil { // the caller reports the output
		return nil
	}
	offsets := map[string]map[int32]kgo.EpochOffset{}
	for tp, next := range m.printed {
		setByTopic(offsets, tp, kgo.EpochOffset{Epoch: -1, Offset: next})
	}
	clear(m.printed)
	interrupted := ctx.Done()
	err := m.broker.Within(context.WithoutCancel(ctx), func(ctx context.Context) error {
		for {
			err := m.sendWatched(ctx, interrupted, offsets)
			if m.follow || !isUnreached(err) {
				return err
			}
			m.noteUnreached(err)
			if wait.Sleep(ctx, commitPause) != nil {
				return err
			}
		}
	})
	if err == nil {
		m.unreached = nil
		return nil
	}
	err = fmt.Errorf("commit the offsets of group %q: %w; the last records may be read again", m.groupName, err)
	if m.follow { // which outlasts a broker that is away
		m.note("%v", err)
		return nil
	}
	return err
}

// commitPause is the time between two attempts to reach the coordinator.
const commitPause = 250 * time.Millisecond

// commitGrace is how long --follow goes on with a commit after Ctrl-C, if the coordinator cannot be reached. It lets a
// cluster elect another leader.
const commitGrace = 2 * time.Second

// sendWatched calls send, and meanwhile reports an outage of the coordinator. With --follow, it gives up on such a
// coordinator soon after interrupted is closed.
func (m *membership) sendWatched(ctx context.Context, interrupted <-chan struct{}, offsets map[string]map[int32]kgo.EpochOffset) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	sent := make(chan error, 1)
	go func() { sent <- m.send(ctx, offsets) }()

	var hurried <-chan struct{}
	var expired <-chan time.Time
	for {
		select {
		case err := <-sent:
			return err
		case err := <-m.coordinator.failed:
			m.noteUnreached(err)
			if m.follow && expired == nil {
				hurried = interrupted
			}
		case <-hurried:
			hurried = nil
			expired = time.After(commitGrace)
		case <-expired:
			return m.unreached
		}
	}
}

// send commits offsets once.
func (m *membership) send(ctx context.Context, offsets map[string]map[int32]kgo.EpochOffset) (err error) {
	m.client.CommitOffsetsSync(ctx, offsets,
		func(_ *kgo.Client, _ *kmsg.OffsetCommitRequest, response *kmsg.OffsetCommitResponse, failed error) {
			if err = failed; err != nil {
				return
			}
			for _, t := range response.Topics {
				for _, p := range t.Partitions {
					err = cmp.Or(err, kerr.ErrorForCode(p.ErrorCode))
				}
			}
		})
	return err
}
