package broker

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
)

func longName(i int) string { return fmt.Sprint(i, strings.Repeat("x", 32_000)) }

// TestStored_TransactionalIDs: when ids take all that they may, there are no new ones. Those that
// exist go on, and count once.
func TestStored_TransactionalIDs(t *testing.T) {
	b := limited(t, Options{Store: oncelog.Options{Durability: oncelog.DurabilityOS}})
	b.role().ids.mu.Lock()
	b.role().ids.fullAt = mib
	b.role().ids.mu.Unlock()
	p := newPipeline(t, b)
	code := func(id string) int16 { return roundTrip[*kmsg.InitProducerIDResponse](p, initProducer(id)).ErrorCode }
	for range 100 {
		p.newProducer(longName(0))
		b.role().ids.mu.Lock()
		b.role().ids.measured = time.Time{}
		b.role().ids.mu.Unlock()
	}
	n := 1
	for n < 100 && code(longName(n)) == 0 {
		n++
	}
	until(t, "the ids are measured", func() bool {
		if n < 100 && code(longName(n)) == 0 {
			n++
		}
		return b.Store().Transactions().MemoryBytes() > mib
	})
	if got := code("new"); n != 33 || got != 15 {
		t.Errorf("%d ids of 32 kB fit into 1 MiB, want 33; the next has the code %d, want 15", n, got)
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
