package consume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// membership is the part of a remoteConsumer in a consumer group. The client calls back from its
// own goroutines, so changes are queued, and the goroutine that prints applies them.
type membership struct {
	*remoteConsumer
	ranges  map[int32]unprinted // of each partition if the group has no offset; fixed before it joins
	starts  map[int32]int64     // log starts, as fixed
	awaited int                 // partitions that are assigned, and whose offsets are not known yet
	joined  bool
	printed map[int32]int64 // the next offsets that are not committed yet

	mu      sync.Mutex
	changes []func()
}

// options returns the options of a client that is a member once it is given a topic.
func (m *membership) options() []kgo.Opt {
	return []kgo.Opt{kgo.ConsumerGroup(m.groupName), kgo.Balancers(kgo.RangeBalancer(), kgo.CooperativeStickyBalancer()),
		kgo.DisableAutoCommit(), kgo.BlockRebalanceOnPoll(), kgo.RequireStableFetchOffsets(),
		kgo.OnPartitionsAssigned(m.assigned), kgo.AdjustFetchOffsetsFn(m.placed), kgo.OnPartitionsRevoked(m.revoked), kgo.OnPartitionsLost(m.revoked)}
}

// join subscribes to the topic. Call it when ranges is filled.
func (m *membership) join(ctx context.Context) error {
	starts, err := m.admin.ListStartOffsets(ctx, m.source.topic)
	if err = cmp.Or(err, starts.Error()); err != nil {
		return fmt.Errorf("offsets of topic %q: %w", m.source.topic, err)
	}
	for p, start := range starts[m.source.topic] {
		m.starts[p] = start.Offset
	}
	m.client.AddConsumeTopics(m.source.topic)
	return nil
}

// isRefusal reports whether the group will not take this member, however often it asks.
func isRefusal(err error) bool {
	return errors.Is(err, kerr.GroupAuthorizationFailed) || errors.Is(err, kerr.InconsistentGroupProtocol) || errors.Is(err, kerr.InvalidGroupID)
}

func (m *membership) later(change func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.changes = append(m.changes, change)
}

// settle applies the changes of the assignment.
func (m *membership) settle() {
	m.mu.Lock()
	changes := m.changes
	m.changes = nil
	m.mu.Unlock()
	for _, change := range changes {
		change()
	}
}

// waits reports whether the member does not know yet what it has to print.
func (m *membership) waits() bool { return !m.joined || m.awaited > 0 }

func (m *membership) assigned(_ context.Context, _ *kgo.Client, partitions map[string][]int32) {
	n := len(partitions[m.source.topic])
	m.later(func() { m.joined, m.awaited = true, n })
}

func (m *membership) revoked(_ context.Context, _ *kgo.Client, partitions map[string][]int32) {
	gone := partitions[m.source.topic]
	m.later(func() {
		for _, p := range gone {
			delete(m.left, p)
			delete(m.printed, p)
			m.joined = false
		}
	})
}

// placed returns where to fetch: at the committed offsets, and without one where --from says.
func (m *membership) placed(_ context.Context, offsets map[string]map[int32]kgo.Offset) (map[string]map[int32]kgo.Offset, error) {
	own := offsets[m.source.topic]
	for p, o := range own {
		r, known := m.ranges[p]
		if !known { // added after the start
			r.end = m.endOf(0)
		}
		committed := o.EpochOffset().Offset
		if committed >= 0 {
			r.next = max(committed, m.starts[p])
		}
		own[p] = kgo.NewOffset().At(r.next)
		m.later(func() {
			if committed >= 0 && committed < r.next {
				m.note("%s-%d: the offsets %d to %d were removed before the group read them", m.source.topic, p, committed, r.next-1)
			}
			m.client.ResumeFetchPartitions(map[string][]int32{m.source.topic: {p}})
			m.left[p] = &unprinted{r.next, max(r.end, r.next)}
			m.moveTo(p, r.next)
		})
	}
	m.later(func() { m.awaited = 0 })
	return offsets, nil
}

// commit commits what was printed, after it has left the program. Ctrl-C does not stop it.
func (m *membership) commit(ctx context.Context) error {
	defer m.client.AllowRebalance()
	if len(m.printed) == 0 || m.print.out.Flush() != nil { // the caller reports the output
		return nil
	}
	offsets := map[int32]kgo.EpochOffset{}
	for p, next := range m.printed {
		offsets[p] = kgo.EpochOffset{Epoch: -1, Offset: next}
	}
	clear(m.printed)
	err := m.broker.Within(context.WithoutCancel(ctx), func(ctx context.Context) (err error) {
		m.client.CommitOffsetsSync(ctx, map[string]map[int32]kgo.EpochOffset{m.source.topic: offsets},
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
	})
	if err == nil {
		return nil
	}
	err = fmt.Errorf("commit the offsets of group %q: %w; the last records may be read again", m.groupName, err)
	if m.follow { // which outlasts a broker that is away
		m.note("%v", err)
		return nil
	}
	return err
}
