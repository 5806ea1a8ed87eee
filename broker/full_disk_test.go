package broker_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker"
	"github.com/oncelog/oncelog/internal/test/sample"
)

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
