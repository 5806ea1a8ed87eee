package broker

import (
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/refusal"
)

func longName(i int) string { return fmt.Sprint(i, strings.Repeat("x", 32_000)) }

// TestStored_TransactionalIDs: when ids take all that they may, there are no new ones. Those that
// exist go on, and count once.
func TestStored_TransactionalIDs(t *testing.T) {
	b := limited(t, Options{Store: oncelog.Options{Durability: oncelog.DurabilityOS}})
	b.role().idsFullAt = mib
	p := newPipeline(t, b)
	code := func(id string) int16 { return roundTrip[*kmsg.InitProducerIDResponse](p, initProducer(id)).ErrorCode }
	for range 100 {
		p.newProducer(longName(0))
	}
	n := 1
	for n < 100 && code(longName(n)) == 0 {
		n++
	}
	if got := code("new"); n != 33 || got != errorcode.PolicyViolation {
		t.Errorf("%d ids of 32 kB fit into 1 MiB, want 33; the next has the code %d", n, got)
	}
	p.newProducer(longName(1))
}

// TestStored_MoreThanTheLimit: a store that has more offsets than clients may add takes new ones.
func TestStored_MoreThanTheLimit(t *testing.T) {
	o := smallMemory
	o.Store = oncelog.Options{FS: oncelog.NewMemFS(), Durability: oncelog.DurabilityOS}
	b := withOrders(t, o, 1)
	offset := []oncelog.OffsetCommit{{Partition: oncelog.TopicPartition{Topic: "orders"}}}
	for i := 0; b.Store().Groups().MemoryBytes() <= storedLeast+mib; i++ {
		if _, errs := b.Store().Groups().Publish(t.Context(), longName(i), offset); len(errs) > 0 && errs[0] != nil {
			t.Fatal(errs[0])
		}
	}
	if err := b.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	b = limited(t, o)
	until(t, "the groups are read", func() bool { return b.role().groups.FullAt() > 2*storedLeast })
	if code := roundTrip[*kmsg.OffsetCommitResponse](newPipeline(t, b), commitOrders("new", 1, "")).Topics[0].Partitions[0].ErrorCode; code != 0 {
		t.Errorf("the offset of a new group has the code %d", code)
	}
}

// TestBudget_Floods: each kind of state gets most of the budget, and is warned about before it is refused. That lasts
// across a restart, and leaves room for new clients of the other kinds.
func TestBudget_Floods(t *testing.T) {
	const budget = 2 * mib
	type kind struct {
		code int16
		add  func(b *bounded, i int) kmsg.Request
	}
	long := func(i int) string { return fmt.Sprint(i, strings.Repeat("x", 4000)) }
	kinds := map[refusal.Limit]kind{
		refusal.Groups: {errorcode.InvalidCommitOffsetSize, func(_ *bounded, i int) kmsg.Request {
			return commitOrders(fmt.Sprint("g", i), 1, long(i))
		}},
		refusal.TransactionalIDs: {errorcode.PolicyViolation, func(_ *bounded, i int) kmsg.Request { return initProducer(long(i)) }},
		refusal.Partitions:       {errorcode.PolicyViolation, func(_ *bounded, i int) kmsg.Request { return newTopic(7, fmt.Sprint("t", i), 1) }},
		refusal.Producers: {errorcode.PolicyViolation, func(b *bounded, i int) kmsg.Request {
			for id := range int64(40) {
				b.want(0, "a first batch", idempotent(t, 100+40*int64(i)+id, 0))
			}
			return newIdempotent()
		}},
	}
	for flooded, k := range kinds {
		b := newBounded(t, LimitOptions{StateBytes: budget}, 1)
		b.want(0, "an id, which creates its internal topic", initProducer("first"))
		b.want(0, "a commit, which creates its internal topic", commitOrders("first", 1, ""))
		n := b.fill(k.code, func(i int) kmsg.Request { return k.add(b, i) })
		use := b.role().stateUse()
		if total := use.bytes(refusal.NoLimit); total < budget*7/8 || total > budget {
			t.Errorf("%v are refused with %d bytes in use", flooded, total)
		}
		if ratio := b.Metrics().LimitUse[flooded.String()]; ratio < 1 || ratio > 1.02 {
			t.Errorf("%v are refused at a ratio of %v", flooded, ratio)
		}
		until(t, "the log has a warning", func() bool { return b.logs("nearly reached") })
		b.wantReported(flooded.String(), flooded.Remedy())

		b.restart(t.Context())
		b.want(k.code, fmt.Sprint(flooded, " after a restart"), k.add(b, n+1))
		for other, k := range kinds {
			if other != flooded {
				b.want(0, fmt.Sprint(other, " after a flood of ", flooded), k.add(b, 5000))
			}
		}
	}
}

// TestBudget_PropertyWins: a limit for one kind replaces the budget for it. That kind then leaves the others their
// reserve, and no room for large batches.
func TestBudget_PropertyWins(t *testing.T) {
	b := newBounded(t, LimitOptions{StateBytes: 8 * mib, TransactionalIDBytes: 9 * mib}, 1)
	packed := produceOrders(zeros(t, compressed(batch.CodecZstd), 6*mib))
	b.want(0, "a batch that fits into the budget", packed)
	if n := b.fill(errorcode.PolicyViolation, func(i int) kmsg.Request { return initProducer(longName(i)) }); n < 9*mib/33_000 {
		t.Errorf("%d ids of 32 kB are taken", n)
	}
	b.want(errorcode.MessageTooLarge, "the batch without room", packed)
	n := b.fill(errorcode.InvalidCommitOffsetSize, func(i int) kmsg.Request { return commitOrders(longName(i), 1, "") })
	if n < 3 || n > 5 {
		t.Errorf("%d groups of 32 kB fit into a reserve of 128 KiB", n)
	}
}

// TestBudget_Connections: connections get what the state leaves, and never less than their reserve.
func TestBudget_Connections(t *testing.T) {
	for stored, want := range map[int64]int64{0: 5825, 92 * mib: 1638, 200 * mib: 819} {
		var use stateUse
		use[refusal.Groups].amount, use[refusal.Groups].unit = stored, 1
		use[refusal.Connections].unit = connectionBytes
		if got := use.within(128*mib, refusal.Connections).fullAt; got != want {
			t.Errorf("beside %d bytes, %d connections are allowed, want %d", stored, got, want)
		}
	}
}

// TestBudget_Cluster: the leader keeps to the budget of the smallest node, also after a failover.
func TestBudget_Cluster(t *testing.T) {
	k := newBed(t, Options{})
	small := k.follower(k.inSync())
	k.adjust = func(id int32, o *Options) {
		if id == small {
			o.Limits.StateBytes = 2 * mib
		}
	}
	k.kill(small)
	k.start(small)
	leader := k.inSync()
	code := func(i int) int16 { return firstCode(atTheLeader[kmsg.Response](k, initProducer(longName(i)))) }
	n := 0
	for n < 100 && code(n) == 0 {
		n++
	}
	k.kill(leader)
	code(n) // The next leader may have fewer connections, and so room for one more.
	if got := code(n + 1); n < 20 || n > 64 || got != errorcode.PolicyViolation || code(0) != 0 {
		t.Errorf("%d ids of 32 kB fit into 2 MiB, and the next leader answers with the code %d", n, got)
	}
}

// TestBudget_ProducerBytes: a producer counts more from its second batch on, the largest partition counts for its
// copy, and nothing is left of a deleted topic.
func TestBudget_ProducerBytes(t *testing.T) {
	b := newBounded(t, LimitOptions{StateBytes: 8 * mib}, 2)
	other := idempotent(t, 100, 0)
	other.Topics[0].Partitions[0].Partition = 1
	for _, req := range []kmsg.Request{idempotent(t, 100, 0), idempotent(t, 100, 1), idempotent(t, 101, 0), other} {
		b.want(0, "a batch", req)
	}
	limit := b.role().catalog().ProducerLimit()
	if got, want := limit.Bytes(), int64(195+91+91+2*200); got != want {
		t.Errorf("the producers take %d bytes, want %d", got, want)
	}
	b.want(0, "a deletion", &kmsg.DeleteTopicsRequest{TopicNames: []string{"orders"}})
	until(t, "the producers take nothing", func() bool { return limit.Bytes() == 0 })
}
