package broker

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/broker/errorcode"
)

func packedBatch(t *testing.T, o batch.BuilderOptions, codec batch.Codec, level int, value []byte) batch.Batch {
	t.Helper()
	var w batch.Builder
	o.Codec, o.Level = codec, level
	w.Reset(nil, o)
	w.Add(1, []byte("key"), value)
	w.Add(2, []byte("key"), nil)
	b, err := w.Finish()
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// sendBatches sends a batch to each partition of "orders", and returns the answers.
func sendBatches(p *pipeline, batches ...batch.Batch) []kmsg.ProduceResponseTopicPartition {
	topic := kmsg.ProduceRequestTopic{Topic: "orders"}
	for i, b := range batches {
		topic.Partitions = append(topic.Partitions, kmsg.ProduceRequestTopicPartition{Partition: int32(i), Records: b})
	}
	return roundTrip[*kmsg.ProduceResponse](p, &kmsg.ProduceRequest{Version: 9, Acks: -1, Topics: []kmsg.ProduceRequestTopic{topic}}).Topics[0].Partitions
}

// storedBatch returns a batch of "orders" from its checksum on, which the log does not change.
func storedBatch(p *pipeline, partition int32, offset int64) []byte {
	req, part := kmsg.NewPtrFetchRequest(), kmsg.NewFetchRequestTopicPartition()
	part.Partition, part.FetchOffset, part.PartitionMaxBytes = partition, offset, 1<<20
	req.Version, req.Topics = 11, []kmsg.FetchRequestTopic{{Topic: "orders", Partitions: []kmsg.FetchRequestTopicPartition{part}}}
	b, err := batch.Parse(roundTrip[*kmsg.FetchResponse](p, req).Topics[0].Partitions[0].RecordBatches)
	if err != nil {
		p.t.Fatal(err)
	}
	return b[batch.MagicEnd:]
}

// TestProduce_Compression: a stored batch is what a producer with the codec and level of the topic
// would have sent. As in Kafka, one that has that codec stays as it is.
func TestProduce_Compression(t *testing.T) {
	var value []byte
	for i := range 3000 {
		value = fmt.Appendf(value, "%d,", i*i%977)
	}
	p := newPipeline(t, limited(t, Options{Topics: map[string]string{"compression.type": "snappy"}, Declared: []DeclaredTopic{{Name: "orders", Partitions: 5}}}))
	for _, c := range []struct {
		kind  kmsg.ConfigResourceType
		set   string
		codec batch.Codec
		level int
	}{
		{kmsg.ConfigResourceTypeTopic, `message.format.version=,"compression.type":"lz4"`, batch.CodecSnappy, 0},
		{kmsg.ConfigResourceTypeBroker, "compression.type=gzip", batch.CodecGzip, 0},
		{kmsg.ConfigResourceTypeBroker, "compression.gzip.level=9", batch.CodecGzip, 9},
		{kmsg.ConfigResourceTypeTopic, "compression.gzip.level=1", batch.CodecGzip, 1},
		{kmsg.ConfigResourceTypeTopic, "compression.type=lz4", batch.CodecLZ4, 0},
		{kmsg.ConfigResourceTypeTopic, "compression.lz4.level=12", batch.CodecLZ4, 12},
		{kmsg.ConfigResourceTypeTopic, "compression.type=zstd", batch.CodecZstd, 0},
		{kmsg.ConfigResourceTypeTopic, "compression.zstd.level=1", batch.CodecZstd, 1},
		{kmsg.ConfigResourceTypeTopic, "compression.type=uncompressed", batch.CodecNone, 0},
		{kmsg.ConfigResourceTypeTopic, "compression.type=producer", 7, 0},
	} {
		mustChange(p, c.kind, map[kmsg.ConfigResourceType]string{kmsg.ConfigResourceTypeTopic: "orders"}[c.kind], opSet, c.set)
		var sent []batch.Batch
		for codec := range batch.CodecZstd + 1 {
			sent = append(sent, packedBatch(t, batch.Plain, codec, 0, value))
		}
		for i, a := range sendBatches(p, sent...) {
			want := sent[i]
			if c.codec != want.Codec() && c.codec != 7 {
				want = packedBatch(t, batch.Plain, c.codec, c.level, value)
			}
			if a.ErrorCode != 0 || !bytes.Equal(storedBatch(p, a.Partition, a.BaseOffset), want[batch.MagicEnd:]) {
				t.Errorf("after %s: %v has code %d, or is stored otherwise", c.set, sent[i].Codec(), a.ErrorCode)
			}
		}
	}
}

// TestProduce_CompressionRefused: a batch must be sound and fit as it arrives, and as it is stored.
func TestProduce_CompressionRefused(t *testing.T) {
	b := limited(t, Options{Declared: []DeclaredTopic{{"orders", 4, map[string]string{"compression.type": "gzip", "max.message.bytes": "5000"}}}})
	p := newPipeline(t, b)
	good := packedBatch(t, batch.BuilderOptions{Producer: batch.Producer{ID: 5}, LeaderEpoch: -1}, batch.CodecNone, 0, []byte("apples"))
	damaged := slices.Clone(good)
	damaged[len(damaged)-15] ^= 1
	want := func(codes []int16, batches ...batch.Batch) {
		t.Helper()
		for i, a := range sendBatches(p, batches...) {
			if a.ErrorCode != codes[i] || a.ErrorCode == 0 && a.BaseOffset != 0 {
				t.Errorf("batch %d: %+v, want code %d", i, a, codes[i])
			}
		}
	}
	large := packedBatch(t, batch.Plain, batch.CodecNone, 0, make([]byte, 6000))
	want([]int16{0, errorcode.CorruptMessage, errorcode.MessageTooLarge, 0, errorcode.UnknownTopicOrPartition}, good, damaged, large, good, large)
	mustChange(p, kmsg.ConfigResourceTypeTopic, "orders", opSet, "compression.type=uncompressed")
	want([]int16{0, errorcode.MessageTooLarge}, good, packedBatch(t, batch.Plain, batch.CodecZstd, 0, make([]byte, 6000))) // the first is a retry
	until(t, "all memory is given back", func() bool { return b.account.Used() == 0 })
}

func TestProduce_CompressionLookupAllocatesNothing(t *testing.T) {
	b := limited(t, Options{Declared: []DeclaredTopic{{Name: "orders"}, {Name: "packed", Configs: map[string]string{"compression.type": "zstd"}}}})
	list := []oncelog.Submission{{Partition: oncelog.TopicPartition{Topic: "orders"}}, {Partition: oncelog.TopicPartition{Topic: "packed"}}}
	m := compressions{store: b.Store()}
	if n := testing.AllocsPerRun(100, func() { _ = m.changes(&list[0]) || m.changes(&list[1]) }); n > 0 || !m.Fixed {
		t.Errorf("%v allocations, %+v", n, m)
	}
}

func TestProduce_DecompressedRecordLimit(t *testing.T) {
	const name = "max.decompressed.message.bytes"
	// The body of the second record has 10 bytes besides its value: 3 for the attributes and deltas, 4 for the key,
	// 2 for the length of the value, and 1 for the headers.
	withBody := func(codec batch.Codec, size int) batch.Batch {
		var w batch.Builder
		o := batch.Plain
		o.Codec = codec
		w.Reset(nil, o)
		w.Add(1, nil, make([]byte, 500))
		w.Add(1, []byte("key"), make([]byte, size-10))
		b, err := w.Finish()
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	p := newPipeline(t, limited(t, Options{Topics: map[string]string{name: "1000"}, Declared: []DeclaredTopic{{Name: "orders", Partitions: 4}}}))
	check := func(limit int) {
		t.Helper()
		var got []errorcode.Code
		for _, a := range sendBatches(p, withBody(batch.CodecZstd, limit+1), withBody(batch.CodecGzip, limit),
			withBody(batch.CodecNone, limit+1), withBody(batch.CodecLZ4, limit+1)) {
			got = append(got, errorcode.Code(a.ErrorCode))
		}
		if want := []errorcode.Code{errorcode.InvalidRecord, 0, 0, errorcode.InvalidRecord}; !slices.Equal(got, want) {
			t.Errorf("with the limit %d: got the codes %v, want %v", limit, got, want)
		}
	}
	check(1000)
	mustChange(p, kmsg.ConfigResourceTypeBroker, "", opSet, name+"=2000")
	check(2000)
	mustChange(p, kmsg.ConfigResourceTypeTopic, "orders", opSet, name+"=600")
	check(600)
	mustChange(p, kmsg.ConfigResourceTypeTopic, "orders", opSet, "compression.type=snappy")
	check(600)
}
