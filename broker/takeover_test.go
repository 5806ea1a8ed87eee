package broker_test

import (
	"bufio"
	"context"
	"encoding/json"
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
)

// TestStart_OfKafka serves a directory that Kafka wrote. Consumers get what they got from Kafka, and
// groups have their offsets.
func TestStart_OfKafka(t *testing.T) {
	const fixture = "../testdata/kafka-4.1.2/txn"
	dir := filepath.Join(t.TempDir(), "data")
	if err := os.CopyFS(dir, os.DirFS(filepath.Join(fixture, "data"))); err != nil {
		t.Fatal(err)
	}
	type delivered struct {
		Offset    int64
		Committed bool
	}
	want := map[int32][]int64{}
	total := 0
	for partition := range int32(3) {
		lines(t, filepath.Join(fixture, "truth", fmt.Sprintf("orders-%d", partition), "records.jsonl"), func(r delivered) {
			if r.Committed {
				want[partition] = append(want[partition], r.Offset)
				total++
			}
		})
	}
	if total == 0 {
		t.Fatal("the fixture has no records")
	}

	var o broker.Options // at the time of the recording, or its ongoing transactions are aborted
	lines(t, filepath.Join(fixture, "truth", "capture.json"), func(capture struct {
		At int64 `json:"captured_at"`
	}) {
		o.Store.Now = func() time.Time { return time.UnixMilli(capture.At) }
	})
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

	type offsets struct {
		Group         string
		RequireStable bool `json:"require_stable"`
		Topics        string
		Offsets       []struct {
			Topic     string
			Partition int32
			Error     int16
			Offset    int64
		}
	}
	compared := 0
	lines(t, filepath.Join(fixture, "truth", "group_offsets.jsonl"), func(g offsets) {
		if g.Topics != "all" || g.RequireStable {
			return
		}
		fetched, err := kadm.NewClient(client).FetchOffsets(t.Context(), g.Group)
		if err != nil {
			t.Errorf("group %s: %v", g.Group, err)
			return
		}
		for _, o := range g.Offsets {
			if found, _ := fetched.Lookup(o.Topic, o.Partition); found.At != o.Offset {
				t.Errorf("group %s, %s-%d: offset %d, Kafka had %d", g.Group, o.Topic, o.Partition, found.At, o.Offset)
			}
			compared++
		}
	})
	if compared == 0 {
		t.Error("no offset was compared")
	}
}

// lines calls visit for each object of a file with one JSON object a line.
func lines[T any](t *testing.T, path string, visit func(T)) {
	t.Helper()
	file, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	s := bufio.NewScanner(file)
	for s.Buffer(nil, 1<<24); s.Scan(); {
		var v T
		if err := json.Unmarshal(s.Bytes(), &v); err != nil {
			t.Fatalf("%s: %v", path, err)
		}
		visit(v)
	}
	if err := s.Err(); err != nil {
		t.Fatal(err)
	}
}
