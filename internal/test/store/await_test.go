package store

import (
	"errors"
	"testing"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
)

// TestAwait_SeveralPartitions: one call makes appends to several partitions durable, with one
// flush.
func TestAwait_SeveralPartitions(t *testing.T) {
	s, err := oncelog.Open("data", oncelog.Options{FS: oncelog.NewMemFS(), Manual: true}) // no flushes in the background
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := s.Close(t.Context()); err != nil {
			t.Error(err)
		}
	}()
	const partitions = 5
	if err := s.CreateTopic(t.Context(), "orders", oncelog.TopicConfig{Partitions: partitions}); err != nil {
		t.Fatal(err)
	}
	var builder batch.Builder
	builder.Reset(nil, batch.Plain)
	builder.Add(1, nil, []byte("v"))
	one, err := builder.Finish()
	if err != nil {
		t.Fatal(err)
	}
	flushes := s.Metrics().JournalFlushes
	positions := make([]oncelog.Position, partitions)
	for i := range positions {
		tp := oncelog.TopicPartition{Topic: "orders", Index: int32(i)}
		a, err := s.Append(t.Context(), tp, batch.Batch(one), oncelog.AppendOptions{NoWait: true})
		if err != nil {
			t.Fatal(err)
		}
		positions[i] = oncelog.Position{TopicPartition: tp, End: a.LastOffset + 1}
	}
	if errs := s.Await(t.Context(), positions, oncelog.DurabilityDefault); errs != nil {
		t.Fatal(errs)
	}
	for _, p := range positions {
		partition, err := s.Find(p.TopicPartition)
		if err != nil {
			t.Fatal(err)
		}
		if f, err := partition.Offsets(); err != nil || f.HighWatermark < p.End || f.Durable < p.End {
			t.Errorf("%s: %+v, %v after Await up to %d", p.TopicPartition, f, err, p.End)
		}
	}
	if n := s.Metrics().JournalFlushes - flushes; n != 1 {
		t.Errorf("%d flushes for the appends and one Await, want 1", n)
	}

	positions[1].Topic = "absent"
	errs := s.Await(t.Context(), positions, oncelog.DurabilityDefault)
	if len(errs) != partitions || !errors.Is(errs[1], oncelog.ErrOutcomeUnknown) || errs[0] != nil || errs[2] != nil {
		t.Errorf("Await with an absent topic = %v", errs)
	}
}
