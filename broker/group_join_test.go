package broker_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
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

// TestGroup_PowerLoss: the machine of the broker fails again and again, while members join and
// leave. Each time the consumers find together again, and no record is missed.
func TestGroup_PowerLoss(t *testing.T) {
	sample.Slow(t)
	for name, protocol := range protocols {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o, fs := quick(), oncelog.NewMemFS()
			o.Store.FS = fs
			b := start(t, "", o)
			create(t, b, "orders", 4)
			o.Listen = b.Addr()
			members := []*member{joinGroup(t, b, "billing", "orders", protocol...)}
			for round := range 2 {
				if round%2 == 0 {
					members = append(members, joinGroup(t, b, "billing", "orders", protocol...))
				} else {
					go members[0].Close() // ends with the test at the latest
					members = members[1:]
				}
				time.Sleep(time.Duration(rand.IntN(100)) * time.Millisecond)
				left := fs.CrashClone(oncelog.CrashOptions{})
				stop(t, b)
				fs, o.Store.FS = left, left
				b = start(t, "", o)
				eventually(t, fmt.Sprintf("%d members share the partitions after power loss %d", len(members), round), sharing(members...))
			}
			produceTo(t, b, "orders", 0, 40)
			eventually(t, "all records are read", func() bool { return len(countReads(members...)) == 40 })
		})
	}
}

// TestGroup_FailedDevice: while the records of a group cannot be written, or not be flushed, no
// consumer joins and those that are members stay. When the partition is opened again, the group
// goes on.
func TestGroup_FailedDevice(t *testing.T) {
	sample.Slow(t)
	for _, kind := range []faultfs.Kind{faultfs.Write, faultfs.Sync} {
		for name, protocol := range protocols {
			t.Run(kind.String()+" "+name, func(t *testing.T) {
				t.Parallel()
				var failing atomic.Bool
				disk := faultfs.New(oncelog.NewMemFS(), faultfs.Plan{Faults: []faultfs.Fault{{
					Kinds: []faultfs.Kind{kind}, Err: errors.New("I/O error"),
					Match: func(op faultfs.Op) bool { return failing.Load() && strings.Contains(op.Name, "__consumer_offsets") },
				}}})
				store, err := oncelog.Open("data", oncelog.Options{Direct: true, FS: disk})
				if err != nil {
					t.Fatal(err)
				}
				t.Cleanup(func() { _ = store.Close(context.Background()) }) // what failed before may fail again
				b, err := broker.New(store, quick())
				if err != nil {
					t.Fatal(err)
				}
				t.Cleanup(func() { stop(t, b) })
				create(t, b, "orders", 4)
				first := joinGroup(t, b, "billing", "orders", protocol...)
				eventually(t, "the first member has all partitions", sharing(first))
				at, errs := owner.Inside(store.Groups()).Publish(t.Context(), "billing", []oncelog.OffsetCommit{oncelog.OffsetOf(oncelog.TopicPartition{Topic: "orders"}, 0)})
				if errs != nil {
					t.Fatal(errs)
				}

				failing.Store(true)
				second := joinGroup(t, b, "billing", "orders", protocol...)
				time.Sleep(500 * time.Millisecond)
				if has := second.partitions(); len(has) > 0 {
					t.Errorf("a member joined without a record of it, and has %v", has)
				}
				failing.Store(false)
				if err := store.Reopen(t.Context(), at.TopicPartition); err != nil {
					t.Fatal(err)
				}
				eventually(t, "two members share the partitions", sharing(first, second))
			})
		}
	}
}

// TestGroup_MemberOutlivesRestore: a member has read beyond a backup, and reaches the restored broker only after that
// has given the same offsets to new records. The member joins again, and misses none of them.
func TestGroup_MemberOutlivesRestore(t *testing.T) {
	sample.Slow(t)
	for name, protocol := range protocols {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			backup, o := filepath.Join(t.TempDir(), "backup"), quick()
			o.Groups.Session = time.Minute
			b := start(t, t.TempDir(), o)
			create(t, b, "orders", 4)
			m := joinGroup(t, b, "billing", "orders", append([]kgo.Opt{kgo.SessionTimeout(time.Minute)}, protocol...)...)
			hasRead := func(from, to int) func() bool {
				return func() bool {
					reads := countReads(m)
					for i := from; i < to; i++ {
						if reads[fmt.Sprint(i)] == 0 {
							return false
						}
					}
					return true
				}
			}
			produceTo(t, b, "orders", 0, 8)
			eventually(t, "the member reads the first records", hasRead(0, 8))
			if err := m.CommitUncommittedOffsets(t.Context()); err != nil {
				t.Fatal(err)
			}
			if err := b.Store().Snapshot(t.Context(), backup); err != nil {
				t.Fatal(err)
			}
			produceTo(t, b, "orders", 8, 28)
			eventually(t, "the member reads beyond the backup", hasRead(8, 28))

			hidden := start(t, backup, o) // It listens where the member does not look.
			wantGroup(t, hidden, "billing", "Empty")
			produceTo(t, hidden, "orders", 100, 140)
			stop(t, hidden)

			o.Listen = b.Addr()
			stop(t, b)
			b = start(t, backup, o)
			eventually(t, "the member reads the new records", hasRead(100, 140))
			eventually(t, "the member has joined again", func() bool { return groupState(t, b, "billing") == "Stable" })
			m.Close() // It leaves its group while the broker still runs.
		})
	}
}

// TestWaitHandled_GroupOfClients: neither a fetch nor the commit of an earlier record ends the wait.
func TestWaitHandled_GroupOfClients(t *testing.T) {
	for _, protocol := range []string{"classic", "consumer"} {
		t.Run(protocol, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			must := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			b := start(t, "", quick())
			must(b.Store().CreateTopic(ctx, "orders", oncelog.TopicConfig{}))
			producer, err := b.Store().NewProducer(ctx, oncelog.ProducerOptions{})
			must(err)
			var acks [2]oncelog.Ack
			for i := range acks {
				acks[i], err = producer.Send(ctx, "orders", oncelog.Message{Value: []byte("order")})
				must(err)
			}
			must(producer.Flush(ctx))
			handled := make(chan error, 1)
			go func() { handled <- acks[1].WaitHandled(ctx, "shop") }()

			options := []kgo.Opt{kgo.ConsumerGroup("shop"), kgo.ConsumeTopics("orders"), kgo.DisableAutoCommit()}
			client := connect(t, b, append(options, protocols[protocol]...)...)
			var records []*kgo.Record
			for len(records) < len(acks) {
				fetches := client.PollFetches(ctx)
				must(fetches.Err())
				records = append(records, fetches.Records()...)
			}
			must(client.CommitRecords(ctx, records[0]))
			must(acks[0].WaitHandled(ctx, "shop"))
			briefly, stop := context.WithTimeout(ctx, 20*time.Millisecond)
			defer stop()
			if err := acks[1].WaitHandled(briefly, "shop"); !errors.Is(err, context.DeadlineExceeded) || len(handled) > 0 {
				t.Fatalf("before the commit, a new wait returns %v, and %d earlier waits have ended", err, len(handled))
			}

			must(client.CommitRecords(ctx, records[1]))
			must(<-handled)
			must(producer.Close(ctx))
		})
	}
}

// bill consumes orders and makes one bill of each, in transactions, until ctx ends.
func bill(ctx context.Context, t *testing.T, b *broker.Broker, id string, protocol []kgo.Opt) {
	s, err := kgo.NewGroupTransactSession(append([]kgo.Opt{
		kgo.SeedBrokers(b.Addr()), kgo.TransactionalID(id), kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("orders"),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.FetchMaxWait(50 * time.Millisecond),
		kgo.HeartbeatInterval(50 * time.Millisecond), kgo.SessionTimeout(time.Second), kgo.RebalanceTimeout(5 * time.Second), kgo.DefaultProduceTopic("bills"),
	}, protocol...)...)
	if err != nil {
		t.Error(err)
		return
	}
	defer s.Close()
	for ctx.Err() == nil {
		polling, cancel := context.WithTimeout(ctx, 200*time.Millisecond)
		fetches := s.PollFetches(polling)
		cancel()
		if fetches.NumRecords() == 0 {
			continue
		}
		if err := s.Begin(); err != nil {
			t.Error(err)
			return
		}
		failed := kgo.AbortingFirstErrPromise(s.Client())
		fetches.EachRecord(func(r *kgo.Record) { s.Produce(context.Background(), &kgo.Record{Value: r.Value}, failed.Promise()) })
		// An error aborts the transaction, and the session reads its records again.
		ending, cancel := context.WithTimeout(context.Background(), 20*time.Second)
		_, err := s.End(ending, kgo.TransactionEndTry(failed.Err() == nil))
		if cancel(); err != nil {
			t.Log(id, err)
		}
	}
}

// TestGroup_Transactions: consumers come and go, and the broker restarts, while they turn orders
// into bills; there is one bill of each order.
func TestGroup_Transactions(t *testing.T) {
	sample.Slow(t)
	for name, protocol := range protocols {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir, o := t.TempDir(), quick()
			b := start(t, dir, o)
			create(t, b, "orders", 4)
			create(t, b, "bills", 2)
			o.Listen = b.Addr()
			var working sync.WaitGroup
			ctx, done := context.WithCancel(t.Context())
			defer func() { done(); working.Wait() }()
			early, leave := context.WithCancel(ctx)
			defer leave()
			working.Go(func() { bill(early, t, b, "a", protocol) })
			working.Go(func() { bill(ctx, t, b, "b", protocol) })
			produceTo(t, b, "orders", 0, 100)
			working.Go(func() { bill(ctx, t, b, "c", protocol) })
			produceTo(t, b, "orders", 100, 200)
			leave()
			stop(t, b)
			again := start(t, dir, o)
			produceTo(t, again, "orders", 200, 300)

			bills := map[string]int{}
			reader := connect(t, again, kgo.ConsumeTopics("bills"), kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
			for end := time.Now().Add(30 * time.Second); len(bills) < 300 && time.Now().Before(end); {
				polling, cancel := context.WithTimeout(t.Context(), time.Second)
				reader.PollFetches(polling).EachRecord(func(r *kgo.Record) { bills[string(r.Value)]++ })
				cancel()
			}
			for order, n := range bills {
				if n != 1 {
					t.Errorf("order %s has %d bills", order, n)
				}
			}
			if len(bills) != 300 {
				t.Errorf("%d orders have bills, want 300", len(bills))
			}
		})
	}
}
