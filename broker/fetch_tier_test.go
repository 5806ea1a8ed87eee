package broker

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/internal/tier/membucket"
)

// historyTopic keeps about one segment on the disk.
var historyTopic = oncelog.TopicConfig{Partitions: 2, Cleanup: oncelog.CleanupDelete, SegmentBytes: 1000, Tiered: true, LocalRetentionBytes: 1000}

func tieredOptions(b *membucket.Bucket) Options {
	return Options{Store: oncelog.Options{Tier: oncelog.TierOptions{Bucket: b, Interval: 20 * time.Millisecond, RestorePointInterval: -1}}}
}

// writeHistory writes six transactions of five records to the first partition of "history", and aborts
// every second one. Each spans two segments. The record at an offset has the timestamp 1000 + offset.
func writeHistory(t *testing.T, s *oncelog.Store) (committed []string) {
	ctx := t.Context()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	p, err := s.NewProducer(ctx, oncelog.ProducerOptions{TransactionalID: "writer"})
	must(err)
	for i := range int64(6) {
		tx, err := p.Begin(ctx)
		must(err)
		for offset := 6 * i; offset < 6*i+5; offset++ {
			value := fmt.Sprintf("%0200d", offset)
			_, err = tx.SendTo(ctx, oncelog.TopicPartition{Topic: "history"}, oncelog.Message{Value: []byte(value), Timestamp: time.UnixMilli(1000 + offset)})
			must(err)
			if must(p.Flush(ctx)); i%2 == 1 {
				committed = append(committed, value)
			}
		}
		if i%2 == 1 {
			must(tx.Commit(ctx))
		} else {
			must(tx.Abort(ctx))
		}
	}
	must(p.Close(ctx))
	return committed
}

// awaitOffload waits until a store has only the last offsets of the history on its disk.
func awaitOffload(t *testing.T, s *oncelog.Store) {
	until(t, "the segments have left the disk", func() bool {
		p, err := s.Find(oncelog.TopicPartition{Topic: "history"})
		return err == nil && p.Tier().LocalStart >= 24
	})
}

// checkHistory reads the committed records with a client.
func checkHistory(t *testing.T, client *kgo.Client, want []string) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	var got []string
	for len(got) < len(want) {
		fetched := client.PollFetches(ctx)
		if err := fetched.Err(); err != nil {
			t.Fatal(err)
		}
		fetched.EachRecord(func(r *kgo.Record) { got = append(got, string(r.Value)) })
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func startHistory(t *testing.T) (*Broker, *membucket.Bucket, []string) {
	remote := membucket.New()
	b, err := Start("", tieredOptions(remote))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { b.Close(context.Background()) })
	if err := b.Store().CreateTopic(t.Context(), "history", historyTopic); err != nil {
		t.Fatal(err)
	}
	committed := writeHistory(t, b.Store())
	awaitOffload(t, b.Store())
	return b, remote, committed
}

// listHistory returns a request with a timestamp for each partition of the history.
func listHistory(timeout time.Duration, timestamps ...int64) *kmsg.ListOffsetsRequest {
	req := &kmsg.ListOffsetsRequest{Version: 11, ReplicaID: -1, TimeoutMillis: int32(timeout.Milliseconds()), Topics: []kmsg.ListOffsetsRequestTopic{{Topic: "history"}}}
	for i, ms := range timestamps {
		req.Topics[0].Partitions = append(req.Topics[0].Partitions, kmsg.ListOffsetsRequestTopicPartition{Partition: int32(i), CurrentLeaderEpoch: -1, Timestamp: ms})
	}
	return req
}

// fetchHistory returns a request for the first records of so many partitions of the history.
func fetchHistory(partitions int32, wait time.Duration) *kmsg.FetchRequest {
	req := kmsg.NewPtrFetchRequest()
	req.Version, req.MaxWaitMillis, req.MinBytes, req.Topics = 12, int32(wait.Milliseconds()), 1, []kmsg.FetchRequestTopic{{Topic: "history"}}
	for i := range partitions {
		p := kmsg.NewFetchRequestTopicPartition()
		p.Partition, p.PartitionMaxBytes = i, 1<<20
		req.Topics[0].Partitions = append(req.Topics[0].Partitions, p)
	}
	return req
}

func TestTier_ClientsNoticeNothing(t *testing.T) {
	t.Parallel()
	b, remote, committed := startHistory(t)
	p := newPipeline(t, b)
	list := func(timestamps ...int64) []kmsg.ListOffsetsResponseTopicPartition {
		return roundTrip[*kmsg.ListOffsetsResponse](p, listHistory(time.Minute, timestamps...)).Topics[0].Partitions
	}
	// The marker at offset 5 is the first record with a later timestamp than the first transaction.
	for ms, want := range map[int64]int64{earliest: 0, latest: 36, 0: 0, 1003: 3, 1010: 5} {
		if a := list(ms)[0]; a.ErrorCode != 0 || a.Offset != want || a.LeaderEpoch != 0 {
			t.Errorf("timestamp %d: got %+v, want offset %d", ms, a, want)
		}
	}
	local, tiered := list(earliestLocal, earliestLocal), list(latestTiered, latestTiered)
	if local[0].Offset < 24 || tiered[0].Offset < local[0].Offset-1 || tiered[0].Offset > 35 || local[1].Offset != 0 || tiered[1].Offset != -1 {
		t.Errorf("the first local offsets are %+v, and the last tiered ones %+v", local, tiered)
	}
	if pending := list(firstPending, firstPending); pending[0].Offset <= tiered[0].Offset || pending[0].Offset > 36 || pending[1].Offset != 0 {
		t.Errorf("the first offsets to upload are %+v, after the tiered ones %+v", pending, tiered)
	}
	if !slices.ContainsFunc(remote.Names(), func(name string) bool { return strings.Contains(name, fmt.Sprintf("%d-", tiered[0].Offset+1)) }) {
		t.Errorf("no object ends after offset %d: %q", tiered[0].Offset, remote.Names())
	}
	client, err := kgo.NewClient(kgo.SeedBrokers(b.Addr()), kgo.ConsumerGroup("g"), kgo.ConsumeTopics("history"), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	checkHistory(t, client, committed)
}

// TestTier_FailingBucket: the other partition is answered while the bucket hangs, and errors have codes
// after which clients try again.
func TestTier_FailingBucket(t *testing.T) {
	t.Parallel()
	b, remote, _ := startHistory(t)
	p, hold := newPipeline(t, b), make(chan struct{})
	producer, err := b.Store().NewProducer(t.Context(), oncelog.ProducerOptions{})
	if err == nil {
		_, err = producer.SendTo(t.Context(), oncelog.TopicPartition{Topic: "history", Index: 1}, oncelog.Message{})
	}
	if err != nil || producer.Close(t.Context()) != nil {
		t.Fatal(err)
	}
	remote.SetFaults(func(membucket.Request) membucket.Fault {
		return membucket.Fault{Hold: hold, Err: membucket.ErrInjected}
	})
	got := roundTrip[*kmsg.FetchResponse](p, fetchHistory(2, time.Hour)).Topics[0].Partitions
	if got[0].ErrorCode != 0 || len(got[0].RecordBatches) > 0 || got[0].HighWatermark != 36 || len(got[1].RecordBatches) == 0 {
		t.Errorf("a fetch of both partitions gets %+v", got)
	}
	if a := roundTrip[*kmsg.FetchResponse](p, fetchHistory(1, 10*time.Millisecond)).Topics[0].Partitions[0]; a.ErrorCode != 0 || len(a.RecordBatches) > 0 {
		t.Errorf("a fetch whose wait runs out gets %+v", a)
	}
	listed := roundTrip[*kmsg.ListOffsetsResponse](p, listHistory(10*time.Millisecond, 0, 0)).Topics[0].Partitions
	if listed[0].ErrorCode != errorcode.RequestTimedOut || listed[0].Offset != -1 || listed[1].ErrorCode != 0 || listed[1].Offset != 0 {
		t.Errorf("a search in both partitions gets %+v", listed)
	}
	close(hold)
	if a := roundTrip[*kmsg.FetchResponse](p, fetchHistory(1, time.Hour)).Topics[0].Partitions[0]; a.ErrorCode != errorcode.StorageError {
		t.Errorf("a fetch from a bucket that fails gets %+v", a)
	}
	for _, name := range remote.Names() {
		if strings.HasSuffix(name, ".log") {
			remote.Remove(name)
		}
	}
	remote.SetFaults(nil)
	if a := roundTrip[*kmsg.FetchResponse](p, fetchHistory(1, time.Hour)).Topics[0].Partitions[0]; a.ErrorCode != errorcode.StorageError {
		t.Errorf("a fetch of a missing object gets %+v", a)
	}
}

// TestCluster_FollowerReadsBucket: a follower serves the history to a consumer in its rack, and a new
// leader knows the leader epoch of offsets that are only in the bucket.
func TestCluster_FollowerReadsBucket(t *testing.T) {
	t.Parallel()
	k := newBed(t, tieredOptions(membucket.New()))
	until(t, "the topic is made", func() bool {
		return k.running[k.inSync()].Store().CreateTopic(t.Context(), "history", historyTopic) == nil
	})
	leader := k.inSync()
	committed := writeHistory(t, k.running[leader].Store())
	epoch, near := k.running[leader].role().term, k.follower(leader)
	for _, b := range k.running {
		awaitOffload(t, b.Store())
	}
	checkHistory(t, k.client(kgo.ConsumeTopics("history"), kgo.Rack(fmt.Sprint("rack", near)), kgo.FetchIsolationLevel(kgo.ReadCommitted())), committed)
	if k.running[near].Store().Metrics().Tier.Reads == 0 {
		t.Error("the follower has not read the bucket")
	}
	k.kill(leader)
	if a := atTheLeader[*kmsg.ListOffsetsResponse](k, listHistory(time.Minute, 1003)).Topics[0].Partitions[0]; a.ErrorCode != 0 || a.Offset != 3 || a.LeaderEpoch != epoch {
		t.Errorf("the new leader finds %+v, want offset 3 in epoch %d", a, epoch)
	}
}
