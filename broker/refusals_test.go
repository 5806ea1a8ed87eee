package broker_test

import (
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/broker"
)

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
