package broker_test

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/broker"
	"github.com/oncelog/oncelog/internal/test/sample"
)

// protocols are those by which consumers form a group.
var protocols = map[string][]kgo.Opt{
	"classic":     {kgo.Balancers(kgo.RangeBalancer())},
	"cooperative": {kgo.Balancers(kgo.CooperativeStickyBalancer())},
	"consumer":    {kgo.ServerSideBalancer()},
}

// quick are options under which a rebalance takes no time.
func quick() broker.Options {
	return broker.Options{Groups: broker.GroupOptions{SessionMin: 100 * time.Millisecond, Session: time.Second, Heartbeat: 50 * time.Millisecond}}
}

// member is a consumer in a group, which polls until the test ends.
type member struct {
	*kgo.Client
	mu     sync.Mutex
	has    map[int32]bool // partitions
	values map[string]int // how often each was read
}

// joinGroup starts a member. With kgo.BlockRebalanceOnPoll, it commits the records of each poll before it counts
// them and before it gives up their partitions.
func joinGroup(t *testing.T, b *broker.Broker, group, topic string, o ...kgo.Opt) *member {
	t.Helper()
	m := &member{has: map[int32]bool{}, values: map[string]int{}}
	change := func(now bool) func(context.Context, *kgo.Client, map[string][]int32) {
		return func(_ context.Context, _ *kgo.Client, partitions map[string][]int32) {
			m.mu.Lock()
			defer m.mu.Unlock()
			for _, p := range partitions[topic] {
				if m.has[p] = now; !now {
					delete(m.has, p)
				}
			}
		}
	}
	o = append([]kgo.Opt{
		kgo.ConsumerGroup(group), kgo.ConsumeTopics(topic), kgo.HeartbeatInterval(50 * time.Millisecond), kgo.SessionTimeout(time.Second),
		kgo.RebalanceTimeout(5 * time.Second), kgo.DisableAutoCommit(), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.FetchMaxWait(100 * time.Millisecond),
		kgo.OnPartitionsAssigned(change(true)), kgo.OnPartitionsRevoked(change(false)), kgo.OnPartitionsLost(change(false)),
	}, o...)
	m.Client = connect(t, b, o...)
	commits := m.OptValue(kgo.BlockRebalanceOnPoll).(bool)
	ctx, cancel := context.WithCancel(t.Context())
	var polling sync.WaitGroup
	polling.Go(func() {
		for ctx.Err() == nil {
			fetches := m.PollFetches(ctx)
			if commits && fetches.NumRecords() > 0 {
				if err := m.CommitRecords(ctx, fetches.Records()...); err != nil && ctx.Err() == nil {
					t.Errorf("commit: %v", err)
				}
			}
			m.mu.Lock()
			fetches.EachRecord(func(r *kgo.Record) { m.values[string(r.Value)]++ })
			m.mu.Unlock()
			m.AllowRebalance()
			if fetches.IsClientClosed() {
				return
			}
		}
	})
	t.Cleanup(func() { cancel(); polling.Wait() })
	return m
}

func (m *member) partitions() []int32 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Sorted(maps.Keys(m.has))
}

// countReads returns how often the members together have read each value.
func countReads(members ...*member) map[string]int {
	sum := map[string]int{}
	for _, m := range members {
		m.mu.Lock()
		for v, times := range m.values {
			sum[v] += times
		}
		m.mu.Unlock()
	}
	return sum
}

// eventually waits until a condition holds.
func eventually(t *testing.T, what string, holds func() bool) {
	t.Helper()
	for end := time.Now().Add(20 * time.Second); !holds(); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("not in time: %s", what)
		}
	}
}

// sharing reports whether each of the partitions 0 to 3 has exactly one of the members, and each
// member as many as the others, or one more.
func sharing(members ...*member) func() bool {
	return func() bool {
		var all []int32
		for _, m := range members {
			has := m.partitions()
			if len(has) < 4/len(members) || len(has) > (3+len(members))/len(members) {
				return false
			}
			all = append(all, has...)
		}
		slices.Sort(all)
		return slices.Equal(all, []int32{0, 1, 2, 3})
	}
}

func produceTo(t *testing.T, b *broker.Broker, topic string, from, to int) {
	t.Helper()
	client := connect(t, b, kgo.RecordPartitioner(kgo.RoundRobinPartitioner()))
	for i := from; i < to; i++ {
		if err := client.ProduceSync(t.Context(), record(topic, fmt.Sprint(i))).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
}

// TestGroup_Consumers: consumers share the partitions of a topic, take over from one that leaves,
// and go on over a restart of the broker, each record read once.
//
// Kafka promises that only for committed records. franz-go joins again if a heartbeat finds the broker down, so a
// rebalance can follow the restart at any time, and the members commit after each poll. Their sessions outlast
// every wait of the test, so a member that is slow keeps its partitions, and only leaving hands them over.
func TestGroup_Consumers(t *testing.T) {
	sample.Slow(t)
	for name, protocol := range protocols {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir, o := t.TempDir(), quick()
			o.Groups.Session = time.Minute
			options := append([]kgo.Opt{
				kgo.BlockRebalanceOnPoll(), kgo.SessionTimeout(time.Minute), kgo.RebalanceTimeout(time.Minute),
			}, protocol...)
			b := start(t, dir, o)
			create(t, b, "orders", 4)
			first := joinGroup(t, b, "billing", "orders", options...)
			eventually(t, "the first member has all partitions", sharing(first))
			second := joinGroup(t, b, "billing", "orders", options...)
			eventually(t, "two members share the partitions", sharing(first, second))

			produceTo(t, b, "orders", 0, 40)
			read := func(n int) func() bool {
				return func() bool {
					sum := countReads(first, second)
					for v, times := range sum {
						if times > 1 {
							t.Fatalf("record %s was read %d times", v, times)
						}
					}
					return len(sum) == n
				}
			}
			eventually(t, "all records are read", read(40))

			o.Listen = b.Addr()
			stop(t, b)
			b = start(t, dir, o)
			produceTo(t, b, "orders", 40, 80)
			eventually(t, "all records are read after a restart", read(80))
			eventually(t, "two members share the partitions after a restart", sharing(first, second))

			second.Close()
			eventually(t, "the first member takes over", sharing(first))
			produceTo(t, b, "orders", 80, 100)
			eventually(t, "the first member reads the rest", read(100))
			wantGroup(t, b, "billing", "Stable")
			first.Close()
			eventually(t, "the group is empty", func() bool { return groupState(t, b, "billing") == "Empty" })
			if _, err := admin(t, b).DeleteGroup(t.Context(), "billing"); err != nil {
				t.Error(err)
			}
			wantGroup(t, b, "billing", "")
		})
	}
}

// TestGroup_RestartBeginsNoRebalance: a member that only sends heartbeats keeps its generation and its assignment.
func TestGroup_RestartBeginsNoRebalance(t *testing.T) {
	dir := t.TempDir()
	b := start(t, dir, broker.Options{})
	w := dial(t, b)
	joined := askCoordinator[*kmsg.JoinGroupResponse](w, joinRequest(3, "g", nil))
	syncGroup := &kmsg.SyncGroupRequest{Group: "g", MemberID: joined.MemberID, Generation: joined.Generation}
	syncGroup.GroupAssignment = []kmsg.SyncGroupRequestGroupAssignment{
		{MemberID: joined.MemberID, MemberAssignment: []byte("all")},
	}
	wantCodes(w, syncGroup)

	stop(t, b)
	w = dial(t, start(t, dir, broker.Options{}))
	wantCodes(w, &kmsg.HeartbeatRequest{Group: "g", MemberID: joined.MemberID, Generation: joined.Generation})
	syncGroup.GroupAssignment = nil
	if got := askCoordinator[*kmsg.SyncGroupResponse](w, syncGroup); string(got.MemberAssignment) != "all" {
		t.Errorf("after a restart SyncGroup gets %+v, want the same assignment", got)
	}
}

// groupState returns the state that ListGroups has of a group; "": none.
func groupState(t *testing.T, b *broker.Broker, name string) string {
	t.Helper()
	groups, err := admin(t, b).ListGroups(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return groups[name].State
}

func wantGroup(t *testing.T, b *broker.Broker, name, state string) {
	t.Helper()
	if got := groupState(t, b, name); got != state {
		t.Errorf("group %s is %q, want %q", name, got, state)
	}
}

// TestGroup_Upgrade: consumers of both protocols share a group.
func TestGroup_Upgrade(t *testing.T) {
	b := start(t, "", quick())
	create(t, b, "orders", 4)
	old := joinGroup(t, b, "billing", "orders", protocols["cooperative"]...)
	eventually(t, "the classic member has all partitions", sharing(old))
	modern := joinGroup(t, b, "billing", "orders", protocols["consumer"]...)
	eventually(t, "both share the partitions", sharing(old, modern))
	modern.Close()
	eventually(t, "the classic member takes over", sharing(old))
}
