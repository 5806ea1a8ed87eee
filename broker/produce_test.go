package broker_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/broker"
	"github.com/oncelog/oncelog/internal/test/sample"
)

// plainBatch returns a batch without a producer.
func plainBatch(t *testing.T, values ...string) []byte {
	t.Helper()
	var w batch.Builder
	w.Reset(nil, batch.Plain)
	for _, v := range values {
		w.Add(1, nil, []byte(v))
	}
	b, err := w.Finish()
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// produceRequest is a request for one partition of a topic.
func produceRequest(version, acks int16, topic string, records []byte) *kmsg.ProduceRequest {
	req := kmsg.NewPtrProduceRequest()
	req.Version, req.Acks = version, acks
	t, p := kmsg.NewProduceRequestTopic(), kmsg.NewProduceRequestTopicPartition()
	p.Records = records
	t.Topic, t.Partitions = topic, append(t.Partitions, p)
	req.Topics = append(req.Topics, t)
	return req
}

// TestProduce_Refused has the errors that the broker returns without asking the store.
func TestProduce_Refused(t *testing.T) {
	b := start(t, "", broker.Options{})
	create(t, b, "orders", 1)
	one := plainBatch(t, "apples")
	legacy := append([]byte(nil), one...)
	legacy[16] = 1 // magic
	for _, c := range []struct {
		name    string
		acks    int16
		topic   string
		records []byte
		want    *kerr.Error
	}{
		{"null", -1, "orders", nil, kerr.InvalidRecord},
		{"empty", -1, "orders", []byte{}, kerr.InvalidRecord},
		{"two batches", -1, "orders", append(append([]byte(nil), one...), one...), kerr.InvalidRecord},
		{"message format 1", -1, "orders", legacy, kerr.InvalidRecord},
		{"acks", 2, "orders", one, kerr.InvalidRequiredAcks},
		{"topic", -1, "absent", one, kerr.UnknownTopicOrPartition},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := dial(t, b)
			w.request(1, produceRequest(9, c.acks, c.topic, c.records))
			_, body := w.response()
			resp := kmsg.NewPtrProduceResponse()
			resp.Version = 9
			if err := resp.ReadFrom(body[1:]); err != nil { // behind the tags of the header
				t.Fatal(err)
			}
			if got := resp.Topics[0].Partitions[0]; got.ErrorCode != c.want.Code || got.BaseOffset != -1 || got.LogStartOffset != -1 {
				t.Errorf("got %+v, want code %d", got, c.want.Code)
			}
		})
	}
}

// TestProduce_OldVersion: the versions below 3 are listed, and close the connection.
func TestProduce_OldVersion(t *testing.T) {
	b := start(t, "", broker.Options{})
	w := dial(t, b)
	w.request(1, produceRequest(2, -1, "orders", plainBatch(t, "apples")))
	w.closed()
}

// TestProduce_AcksNone: a refused batch closes the connection, as there is no response.
func TestProduce_AcksNone(t *testing.T) {
	b := start(t, "", broker.Options{})
	create(t, b, "orders", 1)
	w := dial(t, b)
	w.request(1, produceRequest(9, 0, "orders", plainBatch(t, "apples")))
	w.request(2, kmsg.NewPtrMetadataRequest())
	if got, _ := w.response(); got != 2 {
		t.Errorf("the next response is for request %d, want 2", got)
	}
	w.request(3, produceRequest(9, 0, "absent", plainBatch(t, "apples")))
	w.closed()
}

// TestProduce_PartitionTwice: of a partition that a request has twice only one batch is stored.
func TestProduce_PartitionTwice(t *testing.T) {
	b := start(t, "", broker.Options{})
	create(t, b, "orders", 1)
	req := produceRequest(9, -1, "orders", plainBatch(t, "apples"))
	req.Topics[0].Partitions = append(req.Topics[0].Partitions, req.Topics[0].Partitions[0])
	w := dial(t, b)
	w.request(1, req)
	w.response()
	ends, err := admin(t, b).ListEndOffsets(t.Context(), "orders")
	if err != nil || ends["orders"][0].Offset != 1 {
		t.Errorf("the partition ends at %+v, %v, want 1", ends, err)
	}
}

// create makes a topic.
func create(t *testing.T, b *broker.Broker, topic string, partitions int32) {
	t.Helper()
	if _, err := admin(t, b).CreateTopic(t.Context(), partitions, 1, nil, topic); err != nil {
		t.Fatal(err)
	}
}

// consume returns the values of the next n records of a consumer.
func consume(t *testing.T, client *kgo.Client, n int) (values []string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	for len(values) < n {
		fetches := client.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			t.Fatalf("after %d of %d records: %v", len(values), n, err)
		}
		fetches.EachRecord(func(r *kgo.Record) { values = append(values, string(r.Value)) })
	}
	return values
}

func record(topic, value string) *kgo.Record {
	return &kgo.Record{Topic: topic, Value: []byte(value)}
}

// TestProduce_Consumed: what a producer sends, a consumer gets in order, at each kind of
// acknowledgement.
func TestProduce_Consumed(t *testing.T) {
	b := start(t, "", broker.Options{})
	for _, c := range []struct {
		name string
		o    []kgo.Opt
	}{
		{"idempotent", nil},
		{"leader", []kgo.Opt{kgo.DisableIdempotentWrite(), kgo.RequiredAcks(kgo.LeaderAck())}},
		{"none", []kgo.Opt{kgo.DisableIdempotentWrite(), kgo.RequiredAcks(kgo.NoAck())}},
	} {
		t.Run(c.name, func(t *testing.T) {
			create(t, b, c.name, 1)
			producer := connect(t, b, c.o...)
			const n = 1000
			for i := range n {
				producer.Produce(t.Context(), record(c.name, fmt.Sprint(i)), func(_ *kgo.Record, err error) {
					if err != nil {
						t.Error(err)
					}
				})
			}
			if err := producer.Flush(t.Context()); err != nil {
				t.Fatal(err)
			}
			consumer := connect(t, b, kgo.ConsumeTopics(c.name))
			for i, value := range consume(t, consumer, n) {
				if value != fmt.Sprint(i) {
					t.Fatalf("record %d is %s", i, value)
				}
			}
		})
	}
}

// TestFetch_Waits: a consumer at the end gets a record when it comes, and not only when its
// request has waited as long as it may.
func TestFetch_Waits(t *testing.T) {
	b := start(t, "", broker.Options{})
	create(t, b, "orders", 1)
	consumer := connect(t, b, kgo.ConsumeTopics("orders"), kgo.FetchMaxWait(time.Minute))
	early, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
	defer cancel()
	if err := consumer.PollFetches(early).Err(); !errors.Is(err, context.DeadlineExceeded) {
		t.Fatalf("the empty topic gave %v", err)
	}
	if err := connect(t, b).ProduceSync(t.Context(), record("orders", "apples")).FirstErr(); err != nil {
		t.Fatal(err)
	}
	if got := consume(t, consumer, 1); got[0] != "apples" {
		t.Errorf("got %v", got)
	}
}

// TestTransaction_ReadCommitted: consumers at read_committed see committed records only.
func TestTransaction_ReadCommitted(t *testing.T) {
	b := start(t, "", broker.Options{})
	create(t, b, "bills", 2)
	producer := connect(t, b, kgo.TransactionalID("billing"))
	for _, c := range []struct {
		value string
		end   kgo.TransactionEndTry
	}{{"a", kgo.TryCommit}, {"b", kgo.TryAbort}, {"c", kgo.TryCommit}} {
		if err := producer.BeginTransaction(); err != nil {
			t.Fatal(err)
		}
		if err := producer.ProduceSync(t.Context(), record("bills", c.value)).FirstErr(); err != nil {
			t.Fatal(err)
		}
		if err := producer.EndTransaction(t.Context(), c.end); err != nil {
			t.Fatal(err)
		}
	}
	committed := connect(t, b, kgo.ConsumeTopics("bills"), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	seen := map[string]bool{}
	for _, value := range consume(t, committed, 2) {
		seen[value] = true
	}
	if !seen["a"] || !seen["c"] {
		t.Errorf("committed are a and c, got %v", seen)
	}
	if got := consume(t, connect(t, b, kgo.ConsumeTopics("bills")), 3); len(got) != 3 {
		t.Errorf("read_uncommitted gave %v", got)
	}
}

// TestTransaction_Fenced: a second producer with the same transactional id ends the first.
func TestTransaction_Fenced(t *testing.T) {
	b := start(t, "", broker.Options{})
	create(t, b, "bills", 1)
	first, second := connect(t, b, kgo.TransactionalID("billing")), connect(t, b, kgo.TransactionalID("billing"))
	for _, producer := range []*kgo.Client{first, second} {
		if err := producer.BeginTransaction(); err != nil {
			t.Fatal(err)
		}
		if err := producer.ProduceSync(t.Context(), record("bills", "v")).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	err := first.ProduceSync(t.Context(), record("bills", "late")).FirstErr()
	if !errors.Is(err, kerr.InvalidProducerEpoch) && !errors.Is(err, kerr.ProducerFenced) {
		t.Errorf("the fenced producer got %v", err)
	}
	if err := second.EndTransaction(t.Context(), kgo.TryCommit); err != nil {
		t.Errorf("the new producer cannot commit: %v", err)
	}
}

// TestRestart_KeepsData: records and the identity of the cluster survive a stop, and a kill.
func TestRestart_KeepsData(t *testing.T) {
	fs := oncelog.NewMemFS()
	b := start(t, "", broker.Options{Store: oncelog.Options{FS: fs}})
	create(t, b, "orders", 1)
	before, err := admin(t, b).BrokerMetadata(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if err := connect(t, b).ProduceSync(t.Context(), record("orders", "apples")).FirstErr(); err != nil {
		t.Fatal(err)
	}
	killed := fs.KillClone()
	stop(t, b)
	for name, fs := range map[string]*oncelog.MemFS{"stopped": fs, "killed": killed} {
		t.Run(name, func(t *testing.T) {
			b := start(t, "", broker.Options{Store: oncelog.Options{FS: fs}})
			if got := consume(t, connect(t, b, kgo.ConsumeTopics("orders")), 1); got[0] != "apples" {
				t.Errorf("got %v", got)
			}
			if after, err := admin(t, b).BrokerMetadata(t.Context()); err != nil || after.Cluster != before.Cluster || after.Cluster == "" {
				t.Errorf("the cluster was %q and is %q, %v", before.Cluster, after.Cluster, err)
			}
		})
	}
}

// TestVirtualBrokers: programs that insist on several replicas find them, and one copy of the data.
func TestVirtualBrokers(t *testing.T) {
	b := start(t, "", broker.Options{VirtualBrokers: 3})
	a := admin(t, b)
	if _, err := a.CreateTopic(t.Context(), 6, 3, nil, "orders"); err != nil {
		t.Fatal(err)
	}
	topics, err := a.ListTopics(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	brokers, err := a.ListBrokers(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	ports := map[int32]bool{}
	for _, broker := range brokers { // some clients know a broker by its address
		ports[broker.Port] = true
	}
	if len(ports) != 3 {
		t.Errorf("the brokers are %v", brokers)
	}
	leaders := map[int32]bool{}
	for _, p := range topics["orders"].Partitions {
		leaders[p.Leader] = true
		if len(p.Replicas) != 3 || len(p.ISR) != 3 {
			t.Errorf("partition %d has replicas %v", p.Partition, p.Replicas)
		}
	}
	if len(leaders) != 3 {
		t.Errorf("the leaders are %v", leaders)
	}
	producer := connect(t, b, kgo.RecordPartitioner(kgo.RoundRobinPartitioner()))
	const n = 60
	for range n {
		if err := producer.ProduceSync(t.Context(), record("orders", "v")).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	if got := consume(t, connect(t, b, kgo.ConsumeTopics("orders")), n); len(got) != n {
		t.Errorf("%d records for %d", len(got), n)
	}
}

// TestProduce_NamesAllBadRecords uses a compacted topic as Kafka Streams creates them: with a
// retention, and with batches that may be larger than a segment.
func TestProduce_NamesAllBadRecords(t *testing.T) {
	b := start(t, "", broker.Options{})
	configs := map[string]*string{"cleanup.policy": new("compact"), "retention.ms": new("1000"), "segment.bytes": new("1048576"), "max.message.bytes": new("2000000")}
	if _, err := admin(t, b).CreateTopic(t.Context(), 1, 1, configs, "table"); err != nil {
		t.Fatal(err)
	}
	var builder batch.Builder
	builder.Reset(nil, batch.Plain)
	for _, key := range [][]byte{nil, []byte("key"), nil} {
		builder.Add(time.Now().UnixMilli(), key, nil)
	}
	records, err := builder.Finish()
	if err != nil {
		t.Fatal(err)
	}
	w := dial(t, b)
	w.request(1, &kmsg.ProduceRequest{Version: 8, Acks: -1, Topics: []kmsg.ProduceRequestTopic{{Topic: "table", Partitions: []kmsg.ProduceRequestTopicPartition{{Records: records}}}}})
	_, body := w.response()
	resp := kmsg.ProduceResponse{Version: 8}
	if err := resp.ReadFrom(body); err != nil {
		t.Fatal(err)
	}
	var bad []int32
	answer := resp.Topics[0].Partitions[0]
	for _, r := range answer.ErrorRecords {
		bad = append(bad, r.RelativeOffset)
	}
	if answer.ErrorCode != kerr.InvalidRecord.Code || !slices.Equal(bad, []int32{0, 2}) {
		t.Errorf("code %d for the records %v", answer.ErrorCode, bad)
	}
}

// TestProduce_FullDisk: on a full device producers get a storage error, after which clients try
// again, and consumers go on. When there is room, so do producers.
func TestProduce_FullDisk(t *testing.T) {
	sample.Slow(t)
	t.Parallel() // it waits
	fs := oncelog.NewMemFS()
	b := start(t, "", broker.Options{Store: oncelog.Options{FS: fs}})
	create(t, b, "orders", 1)
	value := strings.Repeat("x", 500_000)
	options := []kgo.Opt{kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.DisableIdempotentWrite()}
	client := connect(t, b, append(options, kgo.RecordRetries(0))...)
	if err := client.ProduceSync(t.Context(), record("orders", value)).FirstErr(); err != nil {
		t.Fatal(err)
	}
	fs.SetCapacity(fs.Used() + 4<<20)
	stored := 1
	var refused error
	for ; refused == nil && stored < 1000; stored++ {
		refused = client.ProduceSync(t.Context(), record("orders", value)).FirstErr()
	}
	stored--
	if !errors.Is(refused, kerr.KafkaStorageError) {
		t.Fatalf("after %d records: %v, want a storage error", stored, refused)
	}
	if got := consume(t, connect(t, b, kgo.ConsumeTopics("orders")), stored); len(got) != stored {
		t.Errorf("%d records are there, %d were acknowledged", len(got), stored)
	}
	patient := connect(t, b, options...)
	done := make(chan error, 1)
	patient.Produce(t.Context(), record("orders", value), func(_ *kgo.Record, err error) { done <- err })
	time.Sleep(100 * time.Millisecond)
	fs.SetCapacity(0)
	select {
	case err := <-done:
		if err != nil {
			t.Errorf("with room again: %v", err)
		}
	case <-time.After(30 * time.Second):
		t.Error("the producer does not go on")
	}
}

// A consumer that restarts on a full disk joins its group again, and reads all records.
func TestGroup_JoinsOnFullDisk(t *testing.T) {
	t.Parallel() // it waits
	fs := oncelog.NewMemFS()
	o := broker.Options{Store: oncelog.Options{FS: fs, JournalBytes: 1 << 20, MemoryBytes: 4 << 20}}
	b := start(t, "data", o)
	create(t, b, "orders", 1)
	if err := connect(t, b).ProduceSync(t.Context(), record("orders", "first")).FirstErr(); err != nil {
		t.Fatal(err)
	}
	read := func(group string) {
		t.Logf("a consumer joins the group %q", group)
		member := connect(t, b, kgo.ConsumeTopics("orders"), kgo.ConsumerGroup(group), kgo.DisableAutoCommit())
		consume(t, member, 1)
		member.Close()
	}
	read("billing")
	fs.SetCapacity(fs.Used())
	stop(t, b)
	b = start(t, "data", o)
	fs.SetCapacity(fs.Used() + 1<<20) // The journal fits again, and nothing else.
	read("billing")
	read("audit")
}
