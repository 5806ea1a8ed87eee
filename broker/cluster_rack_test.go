package broker

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/oncelog/oncelog/internal/test/sample"
)

// lastSource is a hook of a client. It has the node that sent the last batch.
type lastSource struct{ node atomic.Int32 }

func (s *lastSource) OnFetchBatchRead(from kgo.BrokerMetadata, _ string, _ int32, _ kgo.FetchBatchMetrics) {
	s.node.Store(from.NodeID)
}

// TestCluster_ClientReadsInItsRack: a consumer gets every record once, from the follower in its
// rack, and from another node when that one is gone.
func TestCluster_ClientReadsInItsRack(t *testing.T) {
	t.Parallel()
	k := newBed(t, Options{})
	checkLeavesRack(t, k, k.kill, kgo.RecheckPreferredReplicaInterval(time.Second))
}

// TestCluster_ClientLeavesStuckFollower: a consumer with default settings goes back to the leader when the
// follower in its rack cannot serve, although the leader epoch stays the same.
func TestCluster_ClientLeavesStuckFollower(t *testing.T) {
	sample.Slow(t)
	t.Parallel()
	k, disks := bedWithDisks(t)
	checkLeavesRack(t, k, func(near int32) {
		disks[near].hang("oncelog.")
		until(t, "the follower stops serving", func() bool { return k.running[near].Health() != nil })
	})
}

// checkLeavesRack reads from a follower, makes that follower fail, and reads on.
func checkLeavesRack(t *testing.T, k *bed, fail func(node int32), more ...kgo.Opt) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	near, source, next := k.follower(k.inSync()), new(lastSource), 0
	producer := k.client(kgo.DefaultProduceTopic("orders"), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	consumer := k.client(append(more, kgo.ConsumeTopics("orders"), kgo.Rack(fmt.Sprint("rack", near)), kgo.WithHooks(source),
		kgo.FetchMaxWait(100*time.Millisecond))...)
	passOne := func() (from int32) {
		value := fmt.Sprint(next)
		if err := producer.ProduceSync(ctx, &kgo.Record{Value: []byte(value)}).FirstErr(); err != nil {
			t.Fatal(err)
		}
		fetched := consumer.PollFetches(ctx)
		if got := fetched.Records(); fetched.Err() != nil || len(got) != 1 || string(got[0].Value) != value {
			t.Fatalf("%d records instead of record %s: %v", len(got), value, fetched.Err())
		}
		next++
		return source.node.Load()
	}
	until(t, "the records come from the consumer's rack", func() bool { return passOne() == near })
	fail(near)
	if from := passOne(); from == near {
		t.Errorf("node %d has sent a record after its failure", from)
	}
}
