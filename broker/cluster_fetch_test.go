package broker

import (
	"context"
	"fmt"
	"math"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/broker/errorcode"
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

// TestCluster_FollowerNamesLeaderWithEveryError: franz-go leaves a follower only for a preferred replica.
func TestCluster_FollowerNamesLeaderWithEveryError(t *testing.T) {
	sample.Slow(t)
	t.Parallel()
	k := newBed(t, Options{})
	k.inOneTerm(func(c *checks, leader, follower int32) {
		type partition = kmsg.FetchRequestTopicPartition
		for name, test := range map[string]struct {
			change func(*kmsg.FetchRequest, *partition)
			code   int16
		}{
			"unknown topic":     {func(r *kmsg.FetchRequest, _ *partition) { r.Topics[0].Topic = "absent" }, errorcode.NotLeaderOrFollower},
			"oldest version":    {func(r *kmsg.FetchRequest, p *partition) { r.Version, p.Partition = 11, 1000 }, errorcode.NotLeaderOrFollower},
			"unknown id":        {func(r *kmsg.FetchRequest, _ *partition) { r.Version, r.Topics[0].TopicID = 16, [16]byte{9} }, errorcode.NotLeaderOrFollower},
			"another rack":      {func(r *kmsg.FetchRequest, _ *partition) { r.Rack = "elsewhere" }, errorcode.NotLeaderOrFollower},
			"offset beyond end": {func(_ *kmsg.FetchRequest, p *partition) { p.FetchOffset = 1000 }, errorcode.OffsetOutOfRange},
			"future epoch":      {func(_ *kmsg.FetchRequest, p *partition) { p.CurrentLeaderEpoch = math.MaxInt32 }, errorcode.UnknownLeaderEpoch},
		} {
			req := nearbyFetch(k, follower, "orders")
			test.change(req, &req.Topics[0].Partitions[0])
			a := at[*kmsg.FetchResponse](k, follower, req).Topics[0].Partitions[0]
			c.that(a.ErrorCode == test.code && a.PreferredReadReplica == leader, "%s: %+v", name, a)
		}

		mixed := nearbyFetch(k, follower, "orders")
		mixed.Topics = append(mixed.Topics, nearbyFetch(k, follower, "absent").Topics...)
		topics := at[*kmsg.FetchResponse](k, follower, mixed).Topics
		served, refused := topics[0].Partitions[0], topics[1].Partitions[0]
		c.that(served.ErrorCode == 0 && served.PreferredReadReplica == -1, "the partition beside a refused one gets %+v", served)
		c.that(refused.PreferredReadReplica == leader, "the partition beside a served one gets %+v", refused)
	})
}

// TestCluster_TopicDeletedWhileFollowerWaits: the error ends a wait, and is repeated in the session.
func TestCluster_TopicDeletedWhileFollowerWaits(t *testing.T) {
	sample.Slow(t)
	t.Parallel()
	k := newBed(t, Options{})
	follower := k.follower(k.inSync())
	atTheLeader[kmsg.Response](k, createTopicRequest("brief"))
	p, req := newPipeline(t, k.running[follower]), nearbyFetch(k, follower, "brief")
	req.SessionEpoch = epochOpens
	req.SessionID = roundTrip[*kmsg.FetchResponse](p, req).SessionID
	req.SessionEpoch, req.Topics, req.MaxWaitMillis = 1, nil, 60_000
	p.post(req)
	atTheLeader[kmsg.Response](k, &kmsg.DeleteTopicsRequest{Version: 5, TopicNames: []string{"brief"}, TimeoutMillis: 60_000})
	first := responseTo[*kmsg.FetchResponse](p, req)
	req.SessionEpoch++
	for _, resp := range []*kmsg.FetchResponse{first, roundTrip[*kmsg.FetchResponse](p, req)} {
		a := resp.Topics[0].Partitions[0]
		if a.ErrorCode != errorcode.NotLeaderOrFollower || a.PreferredReadReplica < 0 || a.PreferredReadReplica == follower {
			t.Errorf("node %d answers %+v", follower, a)
		}
	}
}
