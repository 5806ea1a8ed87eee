package broker_test

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/oncelog/oncelog/broker"
	"github.com/oncelog/oncelog/internal/test/kafkadir"
)

// TestStart_OfKafka serves a directory that Kafka wrote. Consumers get what they got from Kafka, and
// groups have their offsets.
func TestStart_OfKafka(t *testing.T) {
	const fixture = "../testdata/kafka-4.1.2/txn"
	dir := filepath.Join(t.TempDir(), "data")
	if err := os.CopyFS(dir, os.DirFS(filepath.Join(fixture, "data"))); err != nil {
		t.Fatal(err)
	}
	want := map[int32][]int64{}
	total := 0
	for partition := range int32(3) {
		for _, r := range kafkadir.Lines[kafkadir.Record](t, filepath.Join(fixture, "truth", fmt.Sprintf("orders-%d", partition), "records.jsonl")) {
			if r.Committed {
				want[partition] = append(want[partition], r.Offset)
				total++
			}
		}
	}
	if total == 0 {
		t.Fatal("the fixture has no records")
	}

	var o broker.Options // at the time of the recording, or its ongoing transactions are aborted
	capture := kafkadir.Read[kafkadir.Capture](t, filepath.Join(fixture, "truth", "capture.json"))
	o.Store.Now = func() time.Time { return time.UnixMilli(capture.At) }
	b := start(t, dir, o)
	client := connect(t, b, kgo.ConsumeTopics("orders"), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	got := map[int32][]int64{}
	for read := 0; read < total && ctx.Err() == nil; {
		client.PollFetches(ctx).EachRecord(func(r *kgo.Record) { got[r.Partition] = append(got[r.Partition], r.Offset); read++ })
	}
	if !maps.EqualFunc(got, want, slices.Equal) {
		t.Errorf("got the records %v, Kafka's consumer got %v", got, want)
	}

	compared := 0
	for _, g := range kafkadir.Lines[kafkadir.GroupOffsets](t, filepath.Join(fixture, "truth", "group_offsets.jsonl")) {
		if g.Topics != "all" || g.Stable {
			continue
		}
		fetched, err := kadm.NewClient(client).FetchOffsets(t.Context(), g.Group)
		if err != nil {
			t.Errorf("group %s: %v", g.Group, err)
			continue
		}
		for _, o := range g.Offsets {
			if found, _ := fetched.Lookup(o.Topic, o.Partition); found.At != o.Offset {
				t.Errorf("group %s, %s-%d: offset %d, Kafka had %d", g.Group, o.Topic, o.Partition, found.At, o.Offset)
			}
			compared++
		}
	}
	if compared == 0 {
		t.Error("no offset was compared")
	}
}
