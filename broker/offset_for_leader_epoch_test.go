package broker_test

import (
	"context"
	"fmt"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker"
	"github.com/oncelog/oncelog/broker/brokertest"
	"github.com/oncelog/oncelog/internal/test/sample"
)

// losing is a broker at level os with the topic "t".
type losing struct {
	*brokertest.Broker
	t *testing.T
}

func startLosing(t *testing.T) losing {
	return losing{brokertest.StartWith(t, "", broker.Options{Store: oncelog.Options{Durability: oncelog.DurabilityOS}}, "t"), t}
}

func (b losing) must(err error) {
	b.t.Helper()
	if err != nil {
		b.t.Fatal(err)
	}
}

func (b losing) client(o ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(append(o, kgo.SeedBrokers(b.Addr()))...)
	b.must(err)
	b.t.Cleanup(client.Close)
	return client
}

// write appends n records, and returns their values.
func (b losing) write(prefix string, n int) (values []string) {
	client := b.client(kgo.DisableIdempotentWrite())
	for i := range n {
		values = append(values, fmt.Sprint(prefix, i))
		b.must(client.ProduceSync(b.t.Context(), record("t", values[i])).FirstErr())
	}
	return values
}

func TestPowerLoss_ConsumerSkipsNoNewRecord(t *testing.T) {
	sample.Slow(t)
	for _, kept := range []int{0, 5} {
		b := startLosing(t)
		b.write("kept", kept)
		b.must(b.Store().Sync(t.Context()))
		b.write("lost", 5)
		var away sync.RWMutex // the producer is back before the consumer
		consumer := b.client(kgo.ConsumeTopics("t"), kgo.MetadataMinAge(10*time.Millisecond), kgo.FetchMaxWait(50*time.Millisecond),
			kgo.Dialer(func(_ context.Context, network, addr string) (net.Conn, error) {
				away.RLock()
				defer away.RUnlock()
				return net.Dial(network, addr)
			}))
		consume(t, consumer, kept+5)
		for round := range 2 { // the second loses all records of the first's epoch
			want := func() []string {
				away.Lock()
				defer away.Unlock() // also after a failure, because closing the consumer waits for its dialer
				b.LosePower()
				return b.write(fmt.Sprint("new", round, "-"), 10)
			}()
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			var got []string
			for !slices.Contains(got, want[9]) && ctx.Err() == nil {
				consumer.PollFetches(ctx).EachRecord(func(r *kgo.Record) { got = append(got, string(r.Value)) })
			}
			if cancel(); !slices.Equal(got, want) {
				t.Fatalf("%d records kept, loss %d: the consumer gets %v, want %v", kept, round, got, want)
			}
		}
	}
}

// The answers are Kafka's for a log with epoch 0 from offset 0 and epoch 2 from offset 3.
func TestPowerLoss_AnswersBeforeTheFirstAppend(t *testing.T) {
	b := startLosing(t)
	b.write("kept", 3)
	b.must(b.Store().Sync(t.Context()))
	for range 2 {
		b.write("lost", 2)
		b.LosePower()
	}
	byName := kversion.Stable()
	byName.SetMaxKeyVersion(kmsg.Fetch.Int16(), 12)
	node := b.client(kgo.MaxVersions(byName)).SeedBrokers()[0]

	metadata, err := kmsg.NewPtrMetadataRequest().RequestWith(t.Context(), node)
	if b.must(err); metadata.Topics[0].Partitions[0].LeaderEpoch != 2 {
		t.Errorf("Metadata: %+v", metadata.Topics)
	}
	list := kmsg.NewPtrListOffsetsRequest()
	list.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: "t", Partitions: []kmsg.ListOffsetsRequestTopicPartition{{CurrentLeaderEpoch: 2, Timestamp: -1}}}}
	listed, err := list.RequestWith(t.Context(), node)
	if b.must(err); listed.Topics[0].Partitions[0].LeaderEpoch != 2 || listed.Topics[0].Partitions[0].Offset != 3 {
		t.Errorf("ListOffsets: %+v", listed.Topics)
	}
	for asked, want := range map[int32][2]int64{0: {0, 3}, 1: {0, 3}, 2: {2, 3}, 3: {-1, -1}} {
		req := kmsg.NewPtrOffsetForLeaderEpochRequest()
		req.Topics = []kmsg.OffsetForLeaderEpochRequestTopic{{Topic: "t", Partitions: []kmsg.OffsetForLeaderEpochRequestTopicPartition{{CurrentLeaderEpoch: 2, LeaderEpoch: asked}}}}
		resp, err := req.RequestWith(t.Context(), node)
		b.must(err)
		if a := resp.Topics[0].Partitions[0]; [2]int64{int64(a.LeaderEpoch), a.EndOffset} != want {
			t.Errorf("end of epoch %d: %+v, want %v", asked, a, want)
		}
	}
	for _, c := range []struct {
		current, last   int32
		offset, diverge int64
		err             error
	}{
		{1, -1, 5, -1, kerr.FencedLeaderEpoch}, {3, -1, 3, -1, kerr.UnknownLeaderEpoch},
		{2, 0, 3, -1, nil}, {2, 0, 5, 3, nil}, {-1, 1, 3, 3, nil}, {2, 3, 3, -1, kerr.OffsetOutOfRange},
	} {
		req := fetchRequest("t", c.offset, 0)
		req.Topics[0].Partitions[0].CurrentLeaderEpoch, req.Topics[0].Partitions[0].LastFetchedEpoch = c.current, c.last
		resp, err := req.RequestWith(t.Context(), node)
		b.must(err)
		if a := resp.Topics[0].Partitions[0]; kerr.ErrorForCode(a.ErrorCode) != c.err || a.DivergingEpoch.EndOffset != c.diverge {
			t.Errorf("Fetch %+v: %+v", c, a)
		}
	}
}
